// The requests of the matrix. $T is a topic with the id $ID, $G a group with an offset in it, $X a transactional id, and
// $N a topic that does not exist. They are sent in this order, so those that destroy something come last.
package main

import "github.com/twmb/franz-go/pkg/kmsg"

type probe struct {
	key    kmsg.Key
	fields string
}

const (
	topicZero  = `"Topics":[{"Topic":"$T","Partitions":[0]}]`
	producer   = `"TransactionalID":"$X","ProducerID":987654321,"ProducerEpoch":0`
	member     = `"Group":"$G","MemberID":"nobody"`
	otherACL   = `"ResourceType":"TOPIC","ResourceName":"other","ResourcePatternType":"LITERAL","Principal":"User:other","Host":"*","Operation":"READ","PermissionType":"ALLOW"`
	commit     = `{"Group":"$G","Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[{"Offset":0,"LeaderEpoch":-1,"Timestamp":-1}]}]}`
	fetch      = `{"MaxWaitMillis":0,"Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[{"CurrentLeaderEpoch":-1,"LastFetchedEpoch":-1,"PartitionMaxBytes":1,"HighWatermark":9223372036854775807}]}]}`
	produce    = `{"Acks":-1,"Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[{"Records":"$BATCH"}]}]}`
	create     = `{"Topics":[{"Topic":"$T","NumPartitions":1,"ReplicationFactor":1}]}`
	worker     = `"GroupID":"$G-share","MemberID":"m"`
	resetShare = `{"GroupID":"$G-share","Topics":[{"Topic":"$T","Partitions":[{}]}]}`
	accept     = `"Topics":[{"TopicID":$ID,"Partitions":[{"AcknowledgementBatches":[{"AcknowledgeTypes":[1]}]}]}]`
	initialize = `{"TransactionalID":"$X","TransactionTimeoutMillis":60000}`
	resources  = `"Resources":[{"ResourceType":"TOPIC","ResourceName":"$T"},{"ResourceType":"BROKER","ResourceName":"1"},` +
		`{"ResourceType":"CLIENT_METRICS","ResourceName":"metrics"},{"ResourceType":"GROUP_CONFIG","ResourceName":"$G"}]`
)

var probes = []probe{
	{kmsg.Metadata, `{"Topics":[{"Topic":"$T"},{"Topic":"$N"}],"IncludeTopicAuthorizedOperations":true}`},
	{kmsg.Metadata, `{}`},
	{kmsg.DescribeTopicPartitions, `{"Topics":[{"Topic":"$T"}]}`},
	{kmsg.DescribeTopicPartitions, `{}`},
	{kmsg.Produce, produce},
	{kmsg.Produce, `{"Acks":-1,"TransactionID":"$X","Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[{"Records":"$XBATCH"}]}]}`},
	{kmsg.Fetch, fetch},
	{kmsg.ListOffsets, `{"Topics":[{"Topic":"$T","Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-1,"MaxNumOffsets":1}]}]}`},
	{kmsg.OffsetForLeaderEpoch, `{"ReplicaID":-1,"Topics":[{"Topic":"$T","Partitions":[{"CurrentLeaderEpoch":-1}]}]}`},
	{kmsg.DescribeProducers, `{` + topicZero + `}`},

	{kmsg.FindCoordinator, `{"CoordinatorKey":"$G","CoordinatorKeys":["$G"]}`},
	{kmsg.FindCoordinator, `{"CoordinatorType":1,"CoordinatorKey":"$X","CoordinatorKeys":["$X"]}`},
	{kmsg.OffsetCommit, commit},
	{kmsg.OffsetFetch, `{"Group":"$G",` + topicZero + `,"Groups":[{"Group":"$G","MemberEpoch":-1,"Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[0]}]}]}`},
	{kmsg.OffsetFetch, `{"Group":"$G","Groups":[{"Group":"$G","MemberEpoch":-1}]}`},
	{kmsg.JoinGroup, `{"Group":"$G","SessionTimeoutMillis":1,"ProtocolType":"consumer","Protocols":[{"Name":"range"}]}`},
	{kmsg.SyncGroup, `{` + member + `,"ProtocolType":"consumer","Protocol":"range"}`},
	{kmsg.Heartbeat, `{` + member + `}`},
	{kmsg.LeaveGroup, `{` + member + `,"Members":[{"MemberID":"nobody"}]}`},
	{kmsg.DescribeGroups, `{"Groups":["$G"],"IncludeAuthorizedOperations":true}`},
	{kmsg.ListGroups, `{}`},
	{kmsg.ConsumerGroupHeartbeat, `{"Group":"$G-new","MemberID":"m","RebalanceTimeoutMillis":1000,"SubscribedTopicNames":["$T"],"Topics":[]}`},
	{kmsg.ConsumerGroupDescribe, `{"Groups":["$G-new"],"IncludeAuthorizedOperations":true}`},
	{kmsg.StreamsGroupHeartbeat, `{"Group":"$G-streams","MemberID":"m","ProcessID":"p","RebalanceTimeoutMillis":1000,"ActiveTasks":[],"StandbyTasks":[],"WarmupTasks":[],` +
		`"Topology":{"Subtopologies":[{"SubtopologyID":"0","SourceTopics":["$T"]}]}}`},
	{kmsg.StreamsGroupDescribe, `{"Groups":["$G-streams"],"IncludeAuthorizedOperations":true}`},

	{kmsg.AlterShareGroupOffsets, resetShare},
	{kmsg.DescribeShareGroupOffsets, `{"Groups":[{"GroupID":"$G-share",` + topicZero + `}]}`},
	{kmsg.DescribeShareGroupOffsets, `{"Groups":[{"GroupID":"$G-share"}]}`},
	{kmsg.ShareGroupHeartbeat, `{` + worker + `,"SubscribedTopicNames":["$T"]}`},
	{kmsg.ShareGroupDescribe, `{"GroupIDs":["$G-share"],"IncludeAuthorizedOperations":true}`},
	{kmsg.ShareFetch, `{` + worker + `,"MaxWaitMillis":10000,"MaxRecords":1,"BatchSize":1,"Topics":[{"TopicID":$ID,"Partitions":[{}]}]}`},
	{kmsg.ShareAcknowledge, `{` + worker + `,"ShareSessionEpoch":-1,` + accept + `}`},
	{kmsg.ShareGroupHeartbeat, `{` + worker + `,"MemberEpoch":-1}`},
	{kmsg.DeleteShareGroupOffsets, `{"GroupID":"$G-share","Topics":[{"Topic":"$T"}]}`},

	{kmsg.InitProducerID, `{}`},
	{kmsg.InitProducerID, initialize},
	{kmsg.AddPartitionsToTxn, `{` + producer + `,` + topicZero + `,"Transactions":[{` + producer + `,` + topicZero + `}]}`},
	{kmsg.AddOffsetsToTxn, `{` + producer + `,"Group":"$G"}`},
	{kmsg.TxnOffsetCommit, `{` + producer + `,"Group":"$G","Topics":[{"Topic":"$T","TopicID":$ID,"Partitions":[{"LeaderEpoch":-1}]}]}`},
	{kmsg.EndTxn, `{` + producer + `}`},
	{kmsg.DescribeTransactions, `{"TransactionalIDs":["$X"]}`},
	{kmsg.ListTransactions, `{}`},
	{kmsg.WriteTxnMarkers, `{"Markers":[{"ProducerID":987654321,` + topicZero + `}]}`},

	{kmsg.DescribeConfigs, `{` + resources + `}`},
	{kmsg.AlterConfigs, `{"ValidateOnly":true,` + resources + `}`},
	{kmsg.IncrementalAlterConfigs, `{"ValidateOnly":true,` + resources + `}`},
	{kmsg.ListConfigResources, `{"ResourceTypes":[2]}`},
	{kmsg.DescribeClientQuotas, `{}`},
	{kmsg.AlterClientQuotas, `{"ValidateOnly":true,"Entries":[{"Entity":[{"Type":"user","Name":"u"}],"Ops":[{"Key":"producer_byte_rate","Value":1}]}]}`},
	{kmsg.DescribeUserSCRAMCredentials, `{"Users":[{"Name":"nobody"}]}`},
	{kmsg.AlterUserSCRAMCredentials, `{"Deletions":[{"Name":"nobody","Mechanism":1}]}`},
	{kmsg.DescribeACLs, `{` + otherACL + `}`},
	{kmsg.CreateACLs, `{"Creations":[{` + otherACL + `}]}`},
	{kmsg.DeleteACLs, `{"Filters":[{` + otherACL + `}]}`},

	{kmsg.DescribeCluster, `{"IncludeClusterAuthorizedOperations":true}`},
	{kmsg.DescribeQuorum, `{"Topics":[{"Topic":"__cluster_metadata","Partitions":[{}]}]}`},
	{kmsg.DescribeLogDirs, `{` + topicZero + `}`},
	{kmsg.AlterReplicaLogDirs, `{"Dirs":[{"Dir":"/nowhere",` + topicZero + `}]}`},
	{kmsg.ElectLeaders, `{` + topicZero + `}`},
	{kmsg.AlterPartitionAssignments, `{"Topics":[{"Topic":"$T","Partitions":[{}]}]}`},
	{kmsg.ListPartitionReassignments, `{}`},
	{kmsg.UpdateFeatures, `{"FeatureUpdates":[{"Feature":"nonsense","MaxVersionLevel":1,"UpgradeType":1}]}`},
	{kmsg.UnregisterBroker, `{"BrokerID":99}`},

	{kmsg.CreatePartitions, `{"Topics":[{"Topic":"$T","Count":2}],"ValidateOnly":true}`},
	{kmsg.CreateTopics, create},
	{kmsg.CreateTopics, `{"Topics":[{"Topic":"$N","NumPartitions":1,"ReplicationFactor":1}],"ValidateOnly":true}`},
	{kmsg.DeleteRecords, `{"Topics":[{"Topic":"$T","Partitions":[{}]}]}`},
	{kmsg.OffsetDelete, `{"Group":"$G","Topics":[{"Topic":"$T","Partitions":[{}]}]}`},
	{kmsg.DeleteGroups, `{"Groups":["$G"]}`},
	{kmsg.DeleteTopics, `{"TopicNames":["$N"],"Topics":[{"Topic":"$N"}]}`},
	{kmsg.DeleteTopics, `{"TopicNames":["$T"],"Topics":[{"TopicID":$ID}]}`},
}

// These need no ACL in Kafka.
var open = []kmsg.Key{kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry}
