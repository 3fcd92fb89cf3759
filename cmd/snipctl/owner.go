package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// addByID declares --owner for a command that names documents by id.
func (o *ownerFlag) addByID(cmd *cobra.Command) {
	cmd.Flags().Var(o, "owner", "owner of the document, as TYPE/ID; needed if the collection has ids per owner")
}

// suggestOwner returns the error of a request by id. If it found no document because --owner is missing, it says so.
func suggestOwner(ctx context.Context, cl *client.Client, collection, id string, owner *wire.Owner, err error) error {
	if owner != nil || !client.IsNotFound(err) {
		return err
	}
	// If this request fails too, the user gets the original error.
	if perOwner, _ := remote.HasIDsPerOwner(ctx, cl, collection); !perOwner {
		return err
	}
	return &exitError{exitNotFound, fmt.Errorf(
		"collection %q has no document %q without an owner; its ids are per owner, so give --owner", collection, id)}
}
