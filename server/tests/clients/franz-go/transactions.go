// Transactions with kgo (KIP-890): commit, abort, fencing, and a consume-transform-produce session.
package main

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func transactionTests() {
	test("transaction/commit-and-abort", commitAndAbort)
	test("transaction/fencing", fencing)
	test("transaction/group-session", transactSession)
}

func beginWith(cl *kgo.Client, topic, value string) {
	check(cl.BeginTransaction(), "begin")
	produceAll(cl, []*kgo.Record{{Topic: topic, Value: []byte(value)}})
}

// committedValues reads up to and including the value "last".
func committedValues(topic string) string {
	cl := client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	var values []string
	for ctx := timeout(time.Minute); !slices.Contains(values, "last"); {
		fetches := cl.PollFetches(ctx)
		check(fetches.Err(), "poll")
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return strings.Join(values, " ")
}

func commitAndAbort() {
	topic, _ := newTopic("txn", 1)
	cl := client(kgo.TransactionalID(topic))
	defer cl.Close()
	for _, value := range []string{"first", "aborted", "last"} {
		beginWith(cl, topic, value)
		check(cl.EndTransaction(timeout(time.Minute), value != "aborted"), "end")
	}
	_, epoch, err := cl.ProducerID(timeout(time.Minute))
	check(err, "producer id")
	equal(epoch, 3, "the epoch after three transactions")
	equal(committedValues(topic), "first last", "committed")
}

func fencing() {
	topic, _ := newTopic("fencing", 1)
	zombie, successor := client(kgo.TransactionalID(topic)), client(kgo.TransactionalID(topic))
	defer zombie.Close()
	defer successor.Close()
	beginWith(zombie, topic, "zombie")
	beginWith(successor, topic, "last")
	if err := zombie.EndTransaction(timeout(time.Minute), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		fail("the commit of the fenced producer returned %v", err)
	}
	check(successor.EndTransaction(timeout(time.Minute), kgo.TryCommit), "commit")
	equal(committedValues(topic), "last", "committed")
}

// transactSession copies one record per transaction and aborts every other one, which rewinds to the committed offset.
func transactSession() {
	input, _ := newTopic("input", 1)
	output, _ := newTopic("output", 1)
	expect(input, plain("a", "b", "last"), 0, 0)
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(input), kgo.ConsumerGroup(input),
		kgo.ConsumeTopics(input), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	check(err, "session")
	defer session.Close()
	ctx := timeout(time.Minute)
	for round, done := 0, false; !done; round++ {
		fetches := session.PollRecords(ctx, 1)
		check(fetches.Err(), "poll")
		value := fetches.Records()[0].Value
		check(session.Begin(), "begin")
		check(session.ProduceSync(ctx, &kgo.Record{Topic: output, Value: value}).FirstErr(), "produce")
		committed, err := session.End(ctx, round%2 == 1)
		check(err, "end")
		done = committed && string(value) == "last"
	}
	equal(committedValues(output), "a b last", "the copy")
}
