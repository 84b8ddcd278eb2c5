// Transactions with sarama: commit, abort and fencing.
package main

import (
	"strings"

	"github.com/IBM/sarama"

	. "jangbu/tests/go/suite"
)

// transactional returns a producer whose transactional id is the name of the topic.
func transactional(topic string, version sarama.KafkaVersion) sarama.SyncProducer {
	c := config(version)
	c.Producer.Idempotent, c.Net.MaxOpenRequests, c.Producer.Transaction.ID = true, 1, topic
	producer, err := sarama.NewSyncProducer([]string{Bootstrap}, c)
	Check(err, "producer")
	return producer
}

func beginWith(producer sarama.SyncProducer, topic, value string) {
	Check(producer.BeginTxn(), "begin")
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	Check(err, "send")
}

// committedValues reads up to and including the value "last".
func committedValues(topic string, version sarama.KafkaVersion) string {
	c := config(version)
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer, err := sarama.NewConsumer([]string{Bootstrap}, c)
	Check(err, "consumer")
	defer consumer.Close()
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	Check(err, "partition")
	defer partition.Close()
	var values []string
	for len(values) == 0 || values[len(values)-1] != "last" {
		values = append(values, string((<-partition.Messages()).Value))
	}
	return strings.Join(values, " ")
}

func transactions(version sarama.KafkaVersion) {
	topic := newTopic("txn", 1)
	zombie := transactional(topic, version)
	defer zombie.Close()
	beginWith(zombie, topic, "first")
	Check(zombie.CommitTxn(), "commit")
	beginWith(zombie, topic, "aborted")
	Check(zombie.AbortTxn(), "abort")
	beginWith(zombie, topic, "zombie")
	successor := transactional(topic, version)
	defer successor.Close()
	beginWith(successor, topic, "last")
	Equal(zombie.CommitTxn() != nil, true, "the commit of the fenced producer fails")
	Check(successor.CommitTxn(), "commit")
	Equal(committedValues(topic, version), "first last", "committed")
}
