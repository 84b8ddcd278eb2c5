// Members of the consumer protocol (KIP-848) that only beat. Like those of idle.go they are nothing but a connection each.
package main

import (
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	loading     = 14  // COORDINATOR_LOAD_IN_PROGRESS
	unavailable = 15  // COORDINATOR_NOT_AVAILABLE
	fenced      = 110 // FENCED_MEMBER_EPOCH
	leaves      = -1  // the epoch of a member that goes
)

// liveAsConsumer joins, and beats as often as it is told until it is to leave. What it is given or has to give up it confirms at once. It
// is settled while it has one partition: there are as many as members.
func (m *member) liveAsConsumer(topic string, settled *atomic.Int64, slot <-chan struct{}, over <-chan struct{}) {
	m.id = rand.Text()
	var changed []kmsg.ConsumerGroupHeartbeatRequestTopic
	partitions, isNew, isSettled := 0, true, false
	for {
		resp := m.heartbeat(topic, changed)
		wait := time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond
		switch resp.ErrorCode {
		case 0:
			m.generation, changed = resp.MemberEpoch, nil
			if isNew {
				isNew = false
				<-slot
			}
		case loading, unavailable:
			wait = 100 * time.Millisecond
		case unknown, fenced: // It was not heard in time while thousands joined.
			m.generation, changed, partitions, wait = 0, nil, 0, 0
		default:
			check(fmt.Errorf("heartbeat failed with error code %d", resp.ErrorCode))
		}
		if resp.Assignment != nil {
			changed, partitions, wait = []kmsg.ConsumerGroupHeartbeatRequestTopic{}, 0, 0
			for _, given := range resp.Assignment.Topics {
				has := kmsg.NewConsumerGroupHeartbeatRequestTopic()
				has.TopicID, has.Partitions = given.TopicID, given.Partitions
				changed = append(changed, has)
				partitions += len(given.Partitions)
			}
		}
		if hasOne := partitions == 1; hasOne != isSettled {
			isSettled = hasOne
			if hasOne {
				settled.Add(1)
			} else {
				settled.Add(-1)
			}
		}
		select {
		case <-over:
			m.generation = leaves
			m.heartbeat(topic, nil)
			return
		case <-time.After(wait):
		}
	}
}

// heartbeat tells everything when the member joins, and later what it has, where that has changed.
func (m *member) heartbeat(topic string, changed []kmsg.ConsumerGroupHeartbeatRequestTopic) *kmsg.ConsumerGroupHeartbeatResponse {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.Topics = m.group, m.id, m.generation, changed
	if m.generation == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = rebalance, []string{topic}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	return m.ask(req, 1).(*kmsg.ConsumerGroupHeartbeatResponse)
}
