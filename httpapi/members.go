package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// transferPoll is how often a transfer looks for the new leader.
const transferPoll = 10 * time.Millisecond

func getMembers(c *call) (*reply, error) {
	leader := c.s.admin.Leader().ID
	list := wire.MemberList{Items: []wire.Member{}}
	for _, m := range c.s.admin.Members() {
		list.Items = append(list.Items, renderMember(m, leader))
	}
	return &reply{status: http.StatusOK, body: list}, nil
}

func renderMember(m contract.Member, leader string) wire.Member {
	return wire.Member{
		ID:       m.ID,
		RaftAddr: m.RaftAddr,
		HTTPAddr: m.HTTPAddr,
		Voter:    m.Voter,
		Learner:  m.Learner,
		Leader:   m.ID == leader,
		Version:  m.Version,
	}
}

func addMember(c *call) (*reply, error) {
	var in wire.MemberInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if err := checkMember(&in); err != nil {
		return nil, err
	}
	status := http.StatusCreated
	if _, known := c.s.member(in.ID); known {
		status = http.StatusOK // AddMember refuses it unless the address is the same
	}
	m := contract.Member{ID: in.ID, RaftAddr: in.RaftAddr, HTTPAddr: in.HTTPAddr, Learner: in.Learner}
	if err := c.s.admin.AddMember(c.ctx(), m); err != nil {
		return nil, err
	}
	if now, known := c.s.member(in.ID); known {
		m = now
	}
	return &reply{status: status, body: renderMember(m, c.s.admin.Leader().ID)}, nil
}

func checkMember(in *wire.MemberInput) error {
	if err := checkNodeText("id", in.ID); err != nil {
		return err
	}
	if err := checkNodeText("raft", in.RaftAddr); err != nil {
		return err
	}
	if in.HTTPAddr == "" {
		return nil
	}
	u, err := url.Parse(in.HTTPAddr)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || len(in.HTTPAddr) > maxNodeBytes {
		return apierr.Field("http", "must be a base URL, for example http://10.0.0.4:8001")
	}
	return nil
}

// member returns a member as this node knows it.
func (s *service) member(id string) (contract.Member, bool) {
	members := s.admin.Members()
	i := slices.IndexFunc(members, func(m contract.Member) bool { return m.ID == id })
	if i < 0 {
		return contract.Member{}, false
	}
	return members[i], true
}

func removeMember(c *call) (*reply, error) {
	err := c.s.admin.RemoveMember(c.ctx(), c.id, c.flag(wire.ParamForce))
	return &reply{status: http.StatusNoContent}, err
}

func promoteMember(c *call) (*reply, error) {
	err := c.s.admin.PromoteMember(c.ctx(), c.id)
	return &reply{status: http.StatusNoContent}, err
}

// drainShard starts draining a shard, and doesn't wait. The cluster's status shows the progress.
func drainShard(c *call) (*reply, error) {
	err := c.s.admin.DrainShard(c.ctx(), c.id)
	return &reply{status: http.StatusNoContent}, err
}

func removeShard(c *call) (*reply, error) {
	err := c.s.admin.RemoveShard(c.ctx(), c.id, c.flag(wire.ParamForce))
	return &reply{status: http.StatusNoContent}, err
}

// transferLeader succeeds only if the node that was named leads in the end.
func transferLeader(c *call) (*reply, error) {
	var in wire.TransferInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if in.To != "" {
		if err := checkNodeText("to", in.To); err != nil {
			return nil, err
		}
	}
	before := c.s.admin.Leader()
	if err := c.s.admin.TransferLeadership(c.ctx(), in.To); err != nil {
		return nil, err
	}
	leader, err := c.s.newLeader(c.ctx(), in.To, before)
	return &reply{status: http.StatusOK, body: wire.TransferResult{Leader: leader}}, err
}

// newLeader waits until this node knows a leader of a later term than before. Any voter may win the
// election, even the old leader.
func (s *service) newLeader(ctx context.Context, to string, before contract.LeaderInfo) (string, error) {
	ticker := time.NewTicker(transferPoll)
	defer ticker.Stop()
	for {
		leader := s.admin.Leader()
		switch {
		case leader.ID == "":
		case leader.ID == to, to == "" && leader.ID != before.ID:
			return leader.ID, nil
		case leader.Term > before.Term && leader == s.admin.Leader():
			// Seen twice, because id and term are not read atomically: the old leader may show up
			// once in the new term.
			return "", lostTransfer(leader, to)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return "", &contract.OutcomeUnknownError{
				Cause: ctx.Err(),
				Detail: "the leadership was handed over, and no new leader was known before the deadline; " +
					"see /v1/cluster/status",
			}
		}
	}
}

// lostTransfer is the error of a transfer that another node won.
func lostTransfer(leader contract.LeaderInfo, to string) error {
	detail := fmt.Sprintf("%s was not elected: %s leads, in term %d", to, leader.ID, leader.Term)
	if to == "" {
		detail = fmt.Sprintf("no other voter was elected: %s leads again, in term %d", leader.ID, leader.Term)
	}
	return &apierr.Error{Code: wire.CodeMembership, Leader: leader.HTTPAddr, Detail: detail}
}
