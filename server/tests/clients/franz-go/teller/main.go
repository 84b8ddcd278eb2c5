// The franz-go client of the bank workload. bank/client.py describes the commands.
//
// Usage: teller BOOTSTRAP GROUP
//
// kgo commits offsets in a transaction only for group members, so this sends TxnOffsetCommit 5 itself.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	transfers = "transfers"
	timeout   = 15 * time.Second
)

type slot struct {
	id     string
	client *kgo.Client
	sent   []chan kgo.ProduceResult
	// Of the transfers topic, once known.
	topicID [16]byte
}

type teller struct {
	bootstrap, group string
	admin            *kgo.Client
	consumer         *kgo.Client
	slots            map[string]*slot
}

func number(text string) int64 {
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return value
}

func (t *teller) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(t.bootstrap, ",")...),
		kgo.RequestTimeoutOverhead(2*time.Second), kgo.DialTimeout(2*time.Second), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	if err != nil {
		panic(err)
	}
	return client
}

// retry repeats a request while it fails with a retriable error code.
func retry(ctx context.Context, request func() error) error {
	for {
		err := request()
		if ctx.Err() != nil || !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (t *teller) init(ctx context.Context, name, id string, timeoutMs int64) error {
	if old := t.slots[name]; old != nil {
		old.client.Close()
	}
	client := t.client(kgo.TransactionalID(id), kgo.TransactionTimeout(time.Duration(timeoutMs)*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(2*time.Second), kgo.ProducerLinger(0))
	t.slots[name] = &slot{id: id, client: client}
	_, _, err := client.ProducerID(ctx)
	return err
}

func (t *teller) assign(words []string) {
	if t.consumer != nil {
		t.consumer.Close()
	}
	positions := map[string]map[int32]kgo.Offset{}
	for _, word := range words {
		parts := strings.Split(word, ":")
		if positions[parts[0]] == nil {
			positions[parts[0]] = map[int32]kgo.Offset{}
		}
		positions[parts[0]][int32(number(parts[1]))] = kgo.NewOffset().At(number(parts[2]))
	}
	t.consumer = t.client(kgo.ConsumePartitions(positions), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxWait(100*time.Millisecond))
}

func (t *teller) poll(ctx context.Context) (reply []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Millisecond)
	defer cancel()
	fetches := t.consumer.PollFetches(ctx)
	for _, failed := range fetches.Errors() {
		if !errors.Is(failed.Err, context.DeadlineExceeded) {
			return nil, failed.Err
		}
	}
	fetches.EachRecord(func(r *kgo.Record) {
		value, _, _ := strings.Cut(string(r.Value), "/")
		reply = append(reply, fmt.Sprintf("%s:%d:%d:%s:%s", r.Topic, r.Partition, r.Offset, r.Key, value))
	})
	return reply, nil
}

// committed names the partition: a request for all offsets, as kadm sends it, omits one whose only offset is pending.
func (t *teller) committed(ctx context.Context) (reply []string, err error) {
	err = retry(ctx, func() error {
		request := kmsg.NewPtrOffsetFetchRequest()
		request.Group, request.RequireStable = t.group, true
		request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: transfers, Partitions: []int32{0}}}
		response, err := request.RequestWith(ctx, t.admin)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil {
			return err
		}
		found := response.Topics[0].Partitions[0]
		reply = []string{fmt.Sprint(max(0, found.Offset))}
		return kerr.ErrorForCode(found.ErrorCode)
	})
	return reply, err
}

func (s *slot) send(words []string) {
	for _, word := range words {
		parts := strings.Split(word, ":")
		record := &kgo.Record{Topic: parts[0], Partition: int32(number(parts[1])), Key: []byte(parts[2]), Value: []byte(parts[3])}
		done := make(chan kgo.ProduceResult, 1)
		s.sent = append(s.sent, done)
		s.client.Produce(context.Background(), record, func(r *kgo.Record, err error) { done <- kgo.ProduceResult{Record: r, Err: err} })
	}
}

func (s *slot) flush(ctx context.Context) (reply []string, err error) {
	for _, done := range s.sent {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case result := <-done:
			if result.Err != nil {
				return nil, result.Err
			}
			reply = append(reply, fmt.Sprint(result.Record.Offset))
		}
	}
	s.sent = nil
	return reply, nil
}

func (s *slot) offset(ctx context.Context, group string, offset int64) (err error) {
	request := kmsg.NewPtrTxnOffsetCommitRequest()
	request.TransactionalID, request.Group = s.id, group
	if request.ProducerID, request.ProducerEpoch, err = s.client.ProducerID(ctx); err != nil {
		return err
	}
	partition := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	partition.Offset = offset
	request.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: transfers, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{partition}}}
	return retry(ctx, func() error {
		if s.topicID == [16]byte{} {
			metadata := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(transfers)}}}
			found, err := metadata.RequestWith(ctx, s.client)
			if err != nil {
				return err
			}
			s.topicID = found.Topics[0].TopicID
		}
		request.Topics[0].TopicID = s.topicID
		response, err := request.RequestWith(ctx, s.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	})
}

func (t *teller) run(command string, words []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch command {
	case "init":
		return nil, t.init(ctx, words[0], words[1], number(words[2]))
	case "assign":
		t.assign(words)
		return nil, nil
	case "poll":
		return t.poll(ctx)
	case "committed":
		return t.committed(ctx)
	}
	s := t.slots[words[0]]
	if s == nil {
		return nil, errors.New("the slot is empty")
	}
	switch command {
	case "begin":
		s.sent = nil
		return nil, s.client.BeginTransaction()
	case "send":
		s.send(words[1:])
		return nil, nil
	case "flush":
		return s.flush(ctx)
	case "offset":
		return nil, s.offset(ctx, t.group, number(words[1]))
	case "commit":
		return nil, s.client.EndTransaction(ctx, kgo.TryCommit)
	case "abort":
		if err := s.client.AbortBufferedRecords(ctx); err != nil {
			return nil, err
		}
		return nil, s.client.EndTransaction(ctx, kgo.TryAbort)
	}
	return nil, fmt.Errorf("unknown command %s", command)
}

func main() {
	t := &teller{bootstrap: os.Args[1], group: os.Args[2], slots: map[string]*slot{}}
	t.admin = t.client()
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		if reply, err := t.run(words[0], words[1:]); err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", strings.Join(reply, " "))
		}
	}
}
