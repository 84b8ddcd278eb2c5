// Sends every API to jangbu and to Kafka as a user with each set of ACLs, in the newest and in an old common version.
// It compares the error codes, the authorized operations, and which resources each response names.
package main

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const anyACL = `"ResourceType":"ANY","ResourcePatternType":"ANY","Operation":"ANY","PermissionType":"ANY"`

// jangbu's own APIs start here.
const ownKeys = 10000

// A scenario's ACLs have the form "PERMISSION OPERATION PATTERN TYPE NAME".
type scenario struct {
	name string
	acls []string
}

var (
	literals  = []string{"TOPIC $T", "TOPIC $N", "GROUP $G", "GROUP $G-new", "GROUP $G-share", "GROUP $G-streams", "TRANSACTIONAL_ID $X", "CLUSTER kafka-cluster"}
	wildcards = []string{"TOPIC *", "GROUP *", "TRANSACTIONAL_ID *", "CLUSTER kafka-cluster"}
	prefixes  = []string{"TOPIC $P", "GROUP $P", "TRANSACTIONAL_ID $P"}
)

func each(rule string, resources []string) (acls []string) {
	for _, resource := range resources {
		acls = append(acls, rule+" "+resource)
	}
	return acls
}

func scenarios() []scenario {
	everything := each("ALLOW ALL LITERAL", wildcards)
	all := []scenario{
		{"none", nil},
		{"allow", each("ALLOW ALL LITERAL", literals)},
		{"prefix", each("ALLOW ALL PREFIXED", prefixes)},
		{"wildcard", everything},
		{"deny", slices.Concat(everything, each("DENY ALL LITERAL", literals))},
		{"deny-prefix", slices.Concat(everything, each("DENY ALL PREFIXED", prefixes))},
		{"deny-describe", slices.Concat(everything, each("DENY DESCRIBE LITERAL", literals))},
	}
	for index, resource := range wildcards {
		kind := strings.Fields(resource)[0]
		all = append(all, scenario{"only-" + kind, everything[index : index+1]},
			scenario{"all-but-" + kind, slices.Concat(everything[:index], everything[index+1:])})
	}
	for _, operation := range strings.Fields("READ WRITE CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE") {
		all = append(all, scenario{operation, each("ALLOW "+operation+" LITERAL", literals)})
	}
	return all
}

type broker struct {
	admin, alice connection
	names        *strings.Replacer
}

func (b *broker) request(key kmsg.Key, version int16, fields string) kmsg.Request {
	return parse(key, version, b.names.Replace(fields))
}

// prepare creates the resources whose names begin with the prefix.
func (b *broker) prepare(prefix string) {
	names := []string{"$BATCH", batch(false), "$XBATCH", batch(true), "$P", prefix, "$T", prefix + "topic", "$N", prefix + "missing", "$G", prefix + "group", "$X", prefix + "txn"}
	b.names = strings.NewReplacer(names...)
	id, err := json.Marshal(b.admin.must(b.request(kmsg.CreateTopics, 7, create)).(*kmsg.CreateTopicsResponse).Topics[0].TopicID)
	check(err)
	b.names = strings.NewReplacer(append(names, "$ID", string(id))...)
	until("the topic has a leader", func() bool { return len(errorCodes(b.admin.send(b.request(kmsg.Fetch, 12, fetch)))) == 0 })
	b.admin.must(b.request(kmsg.FindCoordinator, 3, `{"CoordinatorKey":"$G"}`))
	b.admin.must(b.request(kmsg.FindCoordinator, 3, `{"CoordinatorType":1,"CoordinatorKey":"$X"}`))
	b.admin.must(b.request(kmsg.OffsetCommit, 8, commit))
	b.admin.must(b.request(kmsg.InitProducerID, 4, initialize))
	b.admin.must(b.request(kmsg.Produce, 11, produce))
	// Kafka's group and share coordinators learn of a topic later than its broker does.
	until("the coordinators know the topic", func() bool {
		return len(errorCodes(b.admin.send(b.request(kmsg.AlterShareGroupOffsets, 0, resetShare)))) == 0
	})
}

// grant replaces all ACLs, and waits until the broker has the new ones.
func (b *broker) grant(acls []string) {
	await := func(count int) {
		until("the broker has the ACLs", func() bool {
			left := count
			for _, resource := range b.admin.must(parse(kmsg.DescribeACLs, 3, `{`+anyACL+`}`)).(*kmsg.DescribeACLsResponse).Resources {
				left -= len(resource.ACLs)
			}
			return left == 0
		})
	}
	b.admin.must(parse(kmsg.DeleteACLs, 3, `{"Filters":[{`+anyACL+`}]}`))
	await(0)
	var creations []string
	for _, acl := range acls {
		words := strings.Fields(acl)
		creations = append(creations, fmt.Sprintf(`{"Principal":"User:alice","Host":"*","PermissionType":%q,"Operation":%q,"ResourcePatternType":%q,"ResourceType":%q,"ResourceName":%q}`,
			words[0], words[1], words[2], words[3], words[4]))
	}
	if len(acls) > 0 {
		b.admin.must(b.request(kmsg.CreateACLs, 3, `{"Creations":[`+strings.Join(creations, ",")+`]}`))
	}
	await(len(acls))
}

// outcome is what is compared of a response.
func (b *broker) outcome(p probe, version int16) string {
	response := b.alice.settled(b.request(p.key, version, p.fields))
	codes := errorCodes(response)
	slices.Sort(codes)
	text, err := json.Marshal(response)
	check(err)
	named := slices.DeleteFunc([]string{`"$T"`, `$ID`, `"$G"`, `"$X"`}, func(name string) bool {
		return !strings.Contains(string(text), b.names.Replace(name))
	})
	operations := numbers(response, "AuthorizedOperations")
	slices.Sort(operations)
	// Equal values count once, since the brokers list different internal topics.
	return fmt.Sprintf("errors %v, operations %v, names %v", codes, slices.Compact(operations), named)
}

func batch(transactional bool) string {
	record := kmsg.Record{Length: 7, Value: []byte("v")}
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil)}
	if transactional {
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 0x10, 987654321, 0, 0
	}
	bytes := b.AppendTo(nil)
	binary.BigEndian.PutUint32(bytes[8:], uint32(len(bytes)-12))
	binary.BigEndian.PutUint32(bytes[17:], crc32.Checksum(bytes[21:], crc32.MakeTable(crc32.Castagnoli)))
	return base64.StdEncoding.EncodeToString(bytes)
}

// commonVersions returns an old and the newest version of each API. It fails if jangbu has an API without a probe.
func commonVersions(ours, theirs *broker) map[kmsg.Key][2]int16 {
	keys := func(b *broker) []kmsg.ApiVersionsResponseApiKey {
		return b.admin.must(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys
	}
	versions, others := map[kmsg.Key][2]int16{}, keys(theirs)
	for _, api := range keys(ours) {
		key := kmsg.Key(api.ApiKey)
		if key >= ownKeys || slices.Contains(open, key) {
			continue
		}
		if !slices.ContainsFunc(probes, func(p probe) bool { return p.key == key }) {
			check(fmt.Errorf("%s has no probe in requests.go", key.Name()))
		}
		other := others[slices.IndexFunc(others, func(other kmsg.ApiVersionsResponseApiKey) bool { return other.ApiKey == api.ApiKey })]
		// Older versions lack fields that the probes use.
		floor := map[kmsg.Key]int16{kmsg.Produce: 3, kmsg.Metadata: 4, kmsg.OffsetFetch: 2, kmsg.FindCoordinator: 1}[key]
		versions[key] = [2]int16{max(api.MinVersion, other.MinVersion, floor), min(api.MaxVersion, other.MaxVersion, key.Request().MaxVersion())}
	}
	return versions
}

// revokeSession checks that an incremental fetch, which names no partition, fails once its ACL is gone.
func (b *broker) revokeSession() {
	b.prepare("session-")
	b.grant([]string{"ALLOW READ LITERAL TOPIC $T"})
	full := b.request(kmsg.Fetch, 12, fetch).(*kmsg.FetchRequest)
	full.SessionEpoch = 0
	session := b.alice.must(full).(*kmsg.FetchResponse).SessionID
	incremental := func(epoch int) kmsg.Request {
		return parse(kmsg.Fetch, 12, fmt.Sprintf(`{"SessionID":%d,"SessionEpoch":%d}`, session, epoch))
	}
	b.alice.must(incremental(1))
	b.grant(nil)
	if codes := errorCodes(b.alice.send(incremental(2))); !slices.Equal(codes, []int64{29}) {
		check(fmt.Errorf("a fetch session at %s got %v after its ACL was deleted", b.alice.RemoteAddr(), codes))
	}
}

func matrix(jangbu, kafka, adminPassword, password string) {
	open := func(address string) *broker {
		return &broker{admin: connect(address, "admin", adminPassword), alice: connect(address, "alice", password)}
	}
	ours, theirs := open(jangbu), open(kafka)
	versions, compared := commonVersions(ours, theirs), 0
	differences := map[string][]string{}
	for number, s := range scenarios() {
		for age := range 2 {
			for _, b := range []*broker{ours, theirs} {
				b.prepare(fmt.Sprintf("m%d-%d-", number, age))
				b.grant(s.acls)
			}
			for index, p := range probes {
				version := versions[p.key][age]
				got, want := ours.outcome(p, version), theirs.outcome(p, version)
				if p.key == kmsg.AlterShareGroupOffsets && strings.HasPrefix(want, "errors [29]") {
					// Kafka reveals the id of a denied topic, and jangbu does not.
					want = strings.Replace(want, " $ID", "", 1)
				}
				if compared++; got != want {
					text := fmt.Sprintf("%s v%d (probe %d): jangbu has %s; Kafka has %s", p.key.Name(), version, index, got, want)
					differences[text] = append(differences[text], s.name)
				}
			}
		}
	}
	ours.revokeSession()
	theirs.revokeSession()
	var lines []string
	for text, names := range differences {
		lines = append(lines, fmt.Sprintf("%s; with %s", text, strings.Join(names, ", ")))
	}
	slices.Sort(lines)
	fmt.Printf("%s\ncompared %d responses\n", strings.Join(lines, "\n"), compared)
	if len(lines) > 0 {
		check(fmt.Errorf("%d kinds of response differ, such as %s", len(lines), lines[0]))
	}
}
