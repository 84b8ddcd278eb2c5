// Members and committers that are nothing but a connection each: a client library would need more memory than the broker for the
// members of many groups, and more processor time than the broker for a commit.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	beat       = 3 * time.Second // heartbeat.interval.ms of Kafka's clients
	sessionMs  = 45_000          // session.timeout.ms
	rebalance  = 60_000          // how long a rebalance waits for a member
	atOnce     = 500             // so many join at the same time; each waits for a beat of those before it
	unknown    = 25              // UNKNOWN_MEMBER_ID
	rebalances = 27              // REBALANCE_IN_PROGRESS
)

type member struct {
	conn       net.Conn
	in         *bufio.Reader
	buffer     []byte // of the last request, then of its answer
	group, id  string
	generation int32
}

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("groups"))

// ask sends a request and reads the answer.
func (m *member) ask(req kmsg.Request, version int16) kmsg.Response {
	m.send(req, version)
	return m.receive(req)
}

func (m *member) send(req kmsg.Request, version int16) {
	req.SetVersion(version)
	m.buffer = formatter.AppendRequest(m.buffer[:0], req, 1)
	_, err := m.conn.Write(m.buffer)
	check(err)
}

// receive reads the answer to the oldest request that has none, which was one like this.
func (m *member) receive(req kmsg.Request) kmsg.Response {
	var size [4]byte
	_, err := io.ReadFull(m.in, size[:])
	check(err)
	m.buffer = slices.Grow(m.buffer[:0], int(binary.BigEndian.Uint32(size[:])))[:binary.BigEndian.Uint32(size[:])]
	_, err = io.ReadFull(m.in, m.buffer)
	check(err)
	resp := req.ResponseKind()
	header := 4
	if resp.IsFlexible() {
		header++ // how many tags there are: none
	}
	check(resp.ReadFrom(m.buffer[header:]))
	return resp
}

// connect returns somebody who talks to the group's coordinator, which is the only broker.
func connect(address, group string) *member {
	conn, err := net.Dial("tcp", address)
	check(err)
	return &member{conn: conn, in: bufio.NewReaderSize(conn, 512), group: group}
}

// makeTopic has the broker make its topic for groups, which it does when somebody asks for a coordinator.
func makeTopic(address string) {
	m := connect(address, group(0))
	defer m.conn.Close()
	for {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey = m.group
		if m.ask(req, 2).(*kmsg.FindCoordinatorResponse).ErrorCode == 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// settle joins until the member belongs to a generation that lasts.
func (m *member) settle() {
	for {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.MemberID, join.ProtocolType = m.group, m.id, "consumer"
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = sessionMs, rebalance
		protocol := kmsg.NewJoinGroupRequestProtocol()
		protocol.Name = "range"
		join.Protocols = append(join.Protocols, protocol)
		joined := m.ask(join, 3).(*kmsg.JoinGroupResponse)
		if joined.ErrorCode != 0 {
			if joined.ErrorCode == unknown {
				m.id = ""
			}
			time.Sleep(100 * time.Millisecond)
			continue
		}
		m.id, m.generation = joined.MemberID, joined.Generation
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Group, sync.MemberID, sync.Generation = m.group, m.id, m.generation
		for _, each := range joined.Members {
			given := kmsg.NewSyncGroupRequestGroupAssignment()
			given.MemberID = each.MemberID
			sync.GroupAssignment = append(sync.GroupAssignment, given)
		}
		if m.ask(sync, 3).(*kmsg.SyncGroupResponse).ErrorCode == 0 {
			return
		}
	}
}

// leave has the broker forget the member.
func (m *member) leave() {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group, req.MemberID = m.group, m.id
	m.ask(req, 2)
}

// live beats until it is to leave; `settled` counts the members that need not join at the moment.
func (m *member) live(settled *atomic.Int64, slot <-chan struct{}, over <-chan struct{}) {
	m.settle()
	<-slot
	settled.Add(1)
	for {
		select {
		case <-over:
			m.leave()
			return
		case <-time.After(beat):
		}
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.Generation = m.group, m.id, m.generation
		switch code := m.ask(req, 3).(*kmsg.HeartbeatResponse).ErrorCode; code {
		case 0:
		case rebalances:
			settled.Add(-1)
			m.settle()
			settled.Add(1)
		default:
			check(fmt.Errorf("heartbeat failed with error code %d", code))
		}
	}
}

func idle(address, topic string, groups, members, seconds int, protocol string) {
	makeTopic(address)
	var settled atomic.Int64
	var living sync.WaitGroup
	late := time.AfterFunc(patience, func() {
		check(fmt.Errorf("only %d of %d members joined within %v", settled.Load(), groups*members, patience))
	})
	began, slots, over := time.Now(), make(chan struct{}, atOnce), make(chan struct{})
	for g := range groups {
		for range members {
			slots <- struct{}{}
			m := connect(address, group(g))
			living.Go(func() {
				if protocol == "consumer" {
					m.liveAsConsumer(topic, &settled, slots, over)
				} else {
					m.live(&settled, slots, over)
				}
			})
		}
	}
	quiet := time.Now()
	for time.Since(quiet) < 2*beat {
		if settled.Load() < int64(groups*members) {
			quiet = time.Now()
		}
		time.Sleep(20 * time.Millisecond)
	}
	late.Stop()
	tell(map[string]float64{"joined_s": quiet.Sub(began).Seconds()})
	time.Sleep(time.Duration(seconds) * time.Second)
	tell(map[string]float64{"seconds": float64(seconds)})
	close(over)
	living.Wait()
}
