package admin

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func tokenCommand(s *cli.Session) *cobra.Command {
	return cli.Group("token", "Manage the tokens with which clients use the API",
		tokenCreate(s), tokenList(s), tokenRevoke(s))
}

func tokenCreate(s *cli.Session) *cobra.Command {
	var (
		in          wire.TokenInput
		collections []string
		owner       cli.OwnerFlag
		expires     time.Duration
	)
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token",
		Long: `Creates a token and shows it. It can't be shown again.

  snipctl token create --role admin
  snipctl token create --role write --collection notes --owner agent/a1 --expires 720h

Once there is a token, every request needs one, so create one for an administrator first. A
token with an owner only sees and changes the documents of that owner.`,
	}
	cmd.Flags().StringVar(&in.Role, "role", "", "read, write or admin")
	cmd.Flags().StringSliceVar(&collections, "collection", nil, "only for this collection; repeatable")
	cmd.Flags().Var(&owner, "owner", "only for the documents of this owner, as TYPE/ID")
	cmd.Flags().DurationVar(&expires, "expires", 0, "how long the token works (default: until it is revoked)")
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if in.Role == "" {
			return cli.Usagef("--role is missing: read, write or admin")
		}
		if expires < 0 {
			return cli.Usagef("--expires must be above 0, not %s", expires)
		}
		if len(collections) > 0 {
			in.Collections = client.Only(collections)
		}
		in.Owner = owner.One().OrAny()
		if expires > 0 {
			in.ExpiresIn = expires.String()
		}
		t, _, err := cl.CreateToken(ctx, in)
		if err != nil {
			return err
		}
		return s.Print(t,
			display.Fields("id", t.ID, "token", t.Token, "role", t.Role, "scope", scopeOf(t), "expires", expiryOf(t)))
	})
	return cmd
}

func tokenList(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List tokens, without their secrets"}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		list, _, err := cl.Tokens(ctx, remote.Linearizable)
		if err != nil {
			return err
		}
		t := display.NewTable("ID", "ROLE", "SCOPE", "CREATED", "EXPIRES")
		for i := range list.Items {
			item := &list.Items[i]
			t.Add(item.ID, item.Role, scopeOf(item), item.CreatedAt.Format(time.RFC3339), expiryOf(item))
		}
		return s.Print(list, t)
	})
	return cmd
}

func tokenRevoke(s *cli.Session) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token",
		Long: `Revokes a token. If a shard doesn't confirm that, the command names the shard and fails.
Repeat it when that shard is back.`,
	}
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, args []string) error {
		// With the same key, a repetition is replayed and asks the shards again. A mistyped id is still not found.
		key := fmt.Sprintf("revoke-%x", sha256.Sum256([]byte(args[0])))
		meta, err := cl.RevokeToken(ctx, args[0], client.IdempotencyKey(key))
		if err != nil {
			return err
		}
		if meta.Warning != "" { // the client has printed it
			return errors.New("the revocation isn't confirmed: see `snipctl status`, and repeat this command")
		}
		return s.PrintChange("revoked", args[0])
	})
	return cmd
}

// scopeOf says what a token is for.
func scopeOf(t *wire.Token) string {
	scope := "all collections"
	if len(t.Collections) > 0 {
		scope = strings.Join(t.Collections, ", ")
	}
	if t.Owner != nil {
		scope += fmt.Sprintf(" (%s/%s)", t.Owner.Type, t.Owner.ID)
	}
	return scope
}

func expiryOf(t *wire.Token) string {
	if t.ExpiresAt == nil {
		return "never"
	}
	return t.ExpiresAt.Format(time.RFC3339)
}
