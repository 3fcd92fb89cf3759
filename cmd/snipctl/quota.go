package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sizeFlag is a number of bytes, with an optional unit.
type sizeFlag uint64

// Type is shown in the help text.
func (s *sizeFlag) Type() string { return "size" }

func (s *sizeFlag) String() string { return strconv.FormatUint(uint64(*s), 10) }

var sizeUnits = map[string]uint64{
	"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// Set implements pflag.Value.
func (s *sizeFlag) Set(text string) error {
	unit := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseUint(strings.TrimSuffix(text, unit), 10, 63)
	factor := sizeUnits[strings.ToLower(strings.TrimSpace(unit))]
	if err != nil || factor == 0 || n > math.MaxInt64/factor {
		return errors.New("it must be a whole number of bytes, or a size such as 500KB or 10MiB")
	}
	*s = sizeFlag(n * factor)
	return nil
}

// quotaFlags are the flags that set a collection's quota, or the default quota.
type quotaFlags struct {
	flags     *pflag.FlagSet
	prefix    string // of the flags' names
	documents uint64
	bytes     sizeFlag
}

func (q *quotaFlags) add(f *pflag.FlagSet, prefix string) {
	q.flags = f
	q.prefix = prefix
	f.Uint64Var(&q.documents, prefix+"quota-documents", 0, "most documents of each owner; 0 for no limit")
	f.Var(&q.bytes, prefix+"quota-bytes", "most bytes of each owner, such as 10MiB; 0 for no limit")
}

func (q *quotaFlags) has(resource string) bool {
	return q.flags.Changed(q.prefix + "quota-" + resource)
}

func (q *quotaFlags) given() bool { return q.has(wire.ResourceDocuments) || q.has(wire.ResourceBytes) }

// quota returns the quota to send for a collection; nil if no flag was given.
func (q *quotaFlags) quota(ctx context.Context, cl *client.Client, collection string) (*wire.Quota, error) {
	if !q.given() {
		return nil, nil
	}
	return q.over(func() (*wire.Quota, error) {
		c, _, err := cl.GetCollection(ctx, collection, remote.Linearizable)
		if client.IsNotFound(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return c.Quota, nil
	})
}

// over returns the quota of the flags. The API replaces the whole quota, so a limit without a flag is taken from the
// current one, which may be nil.
func (q *quotaFlags) over(current func() (*wire.Quota, error)) (*wire.Quota, error) {
	hasDocuments := q.has(wire.ResourceDocuments)
	hasBytes := q.has(wire.ResourceBytes)
	var quota wire.Quota
	if !hasDocuments || !hasBytes {
		now, err := current()
		if err != nil {
			return nil, fmt.Errorf("read the current quota: %w", err)
		}
		if now != nil {
			quota = *now
		}
	}
	if hasDocuments {
		quota.Documents = q.documents
	}
	if hasBytes {
		quota.Bytes = uint64(q.bytes)
	}
	return &quota, nil
}

func (a *app) collectionUsage() *cobra.Command {
	var (
		read  readFlags
		owner ownerFlag
	)
	cmd := &cobra.Command{
		Use:   "usage " + argCollection,
		Short: "Show how much each owner stores",
		Long: `Shows the documents and bytes of each owner, as the collection's quota counts them.

  snipctl collection update memory --quota-documents 10000 --quota-bytes 100MiB
  snipctl collection usage memory --owner agent/a1`,
	}
	read.add(cmd, client.LevelLinearizable)
	cmd.Flags().Var(&owner, "owner", "only this owner, as TYPE/ID")
	cmd.RunE = a.run(func(ctx context.Context, cl *client.Client, args []string) error {
		all := wire.UsageList{Items: []wire.Usage{}}
		q := client.UsageQuery{Owner: owner.one().OrAny()}
		for {
			page, _, err := cl.ListUsage(ctx, args[0], q, read.options()...)
			if err != nil {
				return err
			}
			all.Items = append(all.Items, page.Items...)
			q.Cursor = page.NextCursor
			if q.Cursor == "" {
				break
			}
		}
		t := newTable("OWNER", ">DOCUMENTS", ">BYTES")
		for _, u := range all.Items {
			t.add(whole(display.Owner(&u.Owner)), u.Documents, display.Size(u.Bytes))
		}
		return a.print(all, t)
	})
	return cmd
}
