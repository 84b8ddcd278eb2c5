"""Benchmark consumer groups on jangbu and Kafka: offset commits, rebalances and idle members.

Both with group.initial.rebalance.delay.ms=0, so that what is measured is the broker and not a wait. `join-consumer` and `idle-consumer`
are KIP-848.
The client is the Go program in generators/go/groups. Below a scale of 0.4 there are fewer members and groups. See README.md.
"""

import json
import resource

from generators import programs
from method.harness import Bench, Load


def has_default_flush(side):
    """Only commits depend on fsync, so `kafka-fsync` skips the other workloads."""
    return side.name != "kafka-fsync"


class Groups(Bench):
    part = "groups"
    warm_up_factor = 1.5

    def prepare(self, sides):
        super().prepare(sides)
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        self.cleanup.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)

    def program(self, verb, side):
        return super().program(verb, side) if verb in ("create", "delete") else programs.go("groups", self.work)

    def start_side(self, side):
        super().start_side(side)
        if side.name == "jangbu":  # kafka.sh sets the same
            self.config(side, "set", "broker", "1", "group.initial.rebalance.delay.ms=0")

    def told(self, process):
        """The next line of the program."""
        line = process.stdout.readline()
        if not line:
            raise RuntimeError(f"{' '.join(process.args[1:])} exited with status {process.wait()}")
        return json.loads(line)

    def warm_up_passes(self, side, shapes):
        """Commits, of which a JVM answers half as many in its first half minute."""
        topic = self.new_topic(side, 1)

        def one_pass():
            process = self.start_client("commits", side, topic, 32, 1, max(1, round(self.options.seconds / 2)))
            self.told(process)
            rate = self.told(process)["commits_per_s"]
            process.wait()
            return (rate,)

        return {"offset commits": one_pass}

    def commits(self, side, groups, ahead, seconds):
        """Each group has `ahead` commits on their way: one as with commitSync, more as with commitAsync."""
        topic = self.new_topic(side, 1)
        process = self.start_client("commits", side, topic, groups, ahead, seconds)
        self.told(process)  # every group has committed once, its coordinator exists
        self.measure(f"commits of {groups} groups, {ahead} at a time", side, None, lambda: self.told(process))
        process.wait()
        self.call("delete", side, topic)

    def join(self, side, members, protocol):
        topic = self.new_topic(side, members)
        process = self.start_client("join", side, topic, members, protocol)
        values = self.told(process)
        process.wait()  # its members have left
        self.record(f"{members} members, {protocol}", side, {**values, "rss_mb": side.rss_mb()})
        self.call("delete", side, topic)

    def idle(self, side, groups, members, seconds, protocol):
        topic = self.new_topic(side, members)
        before = side.rss_mb()
        process = self.start_client("idle", side, topic, groups, members, seconds, protocol)
        values, cpu = self.told(process), side.cpu()
        self.told(process)
        share = (side.cpu() - cpu) / seconds
        self.record(f"{groups} groups of {members}, idle{', consumer' if protocol == 'consumer' else ''}", side, {
            **values, "broker_cpu_share": share, "rss_more_mb": side.rss_mb() - before, "rss_mb": side.rss_mb()})
        process.wait()  # its members have left: they would time out during the next step
        self.call("delete", side, topic)

    def loads(self):
        scale = min(1, self.options.scale / 0.4)
        members, groups = max(4, int(100 * scale)), max(5, int(1000 * scale))
        for shape in ((32, 1), (256, 1), (4, 32)):
            yield Load("commits-%dx%d" % shape, lambda s, shape=shape: self.commits(s, *shape, self.seconds(10)))
        yield Load("join-classic", lambda s: self.join(s, members, "classic"), fits=has_default_flush)
        yield Load("join-consumer", lambda s: self.join(s, members, "consumer"), 2, has_default_flush)
        yield Load("idle", lambda s: self.idle(s, groups, 10, self.seconds(30), "classic"), 2, has_default_flush)
        yield Load("idle-consumer", lambda s: self.idle(s, groups, 10, self.seconds(30), "consumer"), 2, has_default_flush)
