package cli

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// SurveyTimeout limits a survey. All nodes are asked in parallel, so dead ones delay it by no more than that.
	SurveyTimeout = 900 * time.Millisecond
	// PatientTimeout replaces SurveyTimeout where a busy node must not be taken for a dead one.
	PatientTimeout = 3 * time.Second
)

// Survey asks every endpoint for the cluster's status, in parallel, so that the result doesn't
// depend on a single node.
func (s *Session) Survey(ctx context.Context) []survey.View {
	return s.SurveyWithin(ctx, s.Endpoints, SurveyTimeout)
}

// SurveyWithin is Survey for other endpoints, or with another time limit.
func (s *Session) SurveyWithin(ctx context.Context, endpoints []string, limit time.Duration) []survey.View {
	views := make([]survey.View, len(endpoints))
	remote.InParallel(endpoints, func(i int, endpoint string) { views[i] = s.ask(ctx, endpoint, limit) })
	return views
}

func (s *Session) ask(ctx context.Context, endpoint string, limit time.Duration) survey.View {
	v := survey.View{Endpoint: endpoint}
	v.Err = s.OnceWithin(ctx, endpoint, limit, func(ctx context.Context, cl *client.Client) error {
		v.Sent = time.Now()
		status, meta, err := cl.Status(ctx)
		v.RTT = time.Since(v.Sent)
		v.Status = status
		v.Node = meta.Node
		return err
	})
	return v
}

// Once calls one endpoint without retries, which would delay the whole table.
func (s *Session) Once(ctx context.Context, endpoint string, call func(context.Context, *client.Client) error) error {
	return s.OnceWithin(ctx, endpoint, SurveyTimeout, call)
}

// OnceWithin is Once with another time limit.
func (s *Session) OnceWithin(
	ctx context.Context, endpoint string, limit time.Duration, call func(context.Context, *client.Client) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, min(s.Timeout, limit))
	defer cancel()
	o := s.ClientOptions()
	var first error
	o.OnRetry = func(e client.RetryEvent) {
		first = e.Err
		cancel()
	}
	cl, err := client.New([]string{endpoint}, o)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := call(ctx, cl); err != nil {
		return cmp.Or(first, err)
	}
	return nil
}

// SurveyMembers patiently asks the endpoints, and all members that they know.
func (s *Session) SurveyMembers(ctx context.Context) ([]survey.View, *wire.Status, error) {
	return s.WithMembers(ctx, s.SurveyWithin(ctx, s.Endpoints, PatientTimeout), PatientTimeout)
}

// WithMembers also asks the members that are not among the endpoints for their status. It returns all views, and their
// merged status.
func (s *Session) WithMembers(
	ctx context.Context, views []survey.View, limit time.Duration,
) ([]survey.View, *wire.Status, error) {
	status, err := survey.Merge(views)
	if err != nil {
		return views, nil, err
	}
	views = slices.Concat(views, s.SurveyWithin(ctx, survey.Unasked(status, views), limit))
	status, err = survey.Merge(views)
	return views, status, err
}
