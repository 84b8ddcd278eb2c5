"""Two sites, the link between them and the application, with the operator's procedures. Each reports to the oracle.

No incident explains an obstacle that lasts, so no procedure waives one: the operator removes its cause, or waits.

Not here: which of them happen, and when (incidents.py, upgrade.py).
"""

import contextlib
import itertools
import json
import time

from confluent_kafka import Producer
from harness import PATIENCE_SECONDS, Failed, wait_until, wait_while

from .application import Application
from .early import WarmConsumer
from .oracle import PARTS, Oracle, require_none
from .records import GROUP, ORDERS, PARTITIONS, TOPICS, Schema, encode, schema_text
from .site import GRANT, LINK, Site

SCRATCH_SUBJECT = "scratch-value"


class Deployment:
    def __init__(self, stack, home, program, node_count):
        self.stack, self.home, self.began = stack, home, time.monotonic()
        self.timeline = stack.enter_context((home / "timeline.log").open("w"))
        self.active, self.standby = (self.new_site(program, node_count, name) for name in ("east", "west"))
        self.application = Application(stack, home)
        self.oracle = Oracle(self.application.receipts)
        # The trials are the standby's own groups, with their positions.
        self.warm, self.trials = WarmConsumer(stack, home), {}
        self.serials, self.rate, self.listed, self.scratch = itertools.count(1), None, None, []

    def say(self, text):
        for file in (None, self.timeline):
            print(f"{time.monotonic() - self.began:6.1f} {text}", file=file, flush=True)

    def new_site(self, program, node_count, name, restore_from=None):
        site = Site(self.stack, self.home, program, node_count, name, restore_from)
        self.say(f"{name} is {site.address}, in {site.home.name}")
        return site

    def open(self, rate=None):
        """Starts the application, and then links the standby."""
        for topic in TOPICS:
            self.active.run(f"topic create {topic} --partitions {len(PARTITIONS)}")
            self.evolve(topic)
        self.recreate_subject()
        for _ in range(3):
            self.grant()
        self.active.commit(GROUP, ORDERS, 0)
        self.application.start(self.active)
        self.wait_for_job()
        self.define_link(rate, "")
        self.standby.linked_at = time.monotonic()
        self.wait_for_mirrors()
        # A throttled link may hold the first position back until the failover.
        wait_until(
            lambda: self.standby.mirrors(GROUP) or min(self.standby.positions()) >= 0, "the job's group is copied"
        )

    def define_link(self, rate, flags="--replace"):
        self.say(f"{self.standby} copies {self.active} at {f'{rate}/s' if rate else 'full speed'}")
        self.standby.must(f"link create {LINK} --source {self.active.address} {flags}" + f" --rate {rate}" * bool(rate))
        self.rate = rate

    def lift_throttle(self):
        if self.rate:
            self.define_link(None)

    def grant(self):
        user = f"user{next(self.serials):04}"
        self.active.must(f"acl add {GRANT} {user}")
        self.oracle.granted[user] = time.monotonic()
        self.say(f"grant to {user}")
        return user

    def revoke(self, user):
        self.active.must(f"acl remove {GRANT} {user}")
        del self.oracle.granted[user]
        self.oracle.revoked[user] = time.monotonic()
        self.oracle.revoked_on[self.active.name].add(user)
        self.oracle.counts["revocations"] += 1
        self.say(f"revoke {user}")

    def register(self, subject, revision):
        found = self.active.registry("POST", f"/subjects/{subject}/versions", {"schema": schema_text(revision)})
        schema = Schema(found["id"], revision)
        self.oracle.schemas.setdefault(schema, time.monotonic())
        self.say(f"register {schema} in {subject}")
        return schema

    def evolve(self, topic):
        self.application.use(topic, self.register(f"{topic}-value", next(self.serials)))

    def recreate_subject(self):
        """No record uses this subject, since a permanent deletion would make it undecodable on any cluster."""
        if self.scratch:
            self.say(f"delete {SCRATCH_SUBJECT} permanently")
            for query in ("", "?permanent=true"):
                self.active.registry("DELETE", f"/subjects/{SCRATCH_SUBJECT}{query}")
        for schema in self.scratch:
            self.oracle.schemas.pop(schema, None)
        self.scratch.append(self.register(SCRATCH_SUBJECT, next(self.serials)))

    def observe(self, command="status"):
        """Reads the link's status, and holds the standby to it."""
        if self.active.is_up:
            self.oracle.note_positions(self.active)
        self.warm.check()
        status = self.standby.status(command)
        found = [(f"{it.get('cause') or it['kind']}:{it['name']}", it["detail"]) for it in status.not_protected]
        if (listed := {name for name, _ in found}) != self.listed:
            self.listed = listed
            details = [f"{name} ({detail})" for name, detail in found]
            self.say(f"  not protected: {'; '.join(details) or 'nothing'}")
        self.oracle.believe(status, self.standby)
        return status

    def watch(self, seconds):
        """Lets the present situation last."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, 0.5))
            if self.standby.is_up:
                self.observe()

    def wait_for_mirrors(self):
        def problem():
            status = self.observe()
            return any(status.states.get(topic) != "mirroring" for topic in TOPICS) and status

        wait_while(problem, f"convergence: {self.standby} mirrors the topics")

    def wait_for_job(self):
        """Returns once the job has committed an order of each partition that was placed after the call."""
        before = self.active.ends(ORDERS)

        def problem():
            positions, ends = self.active.positions(), self.active.ends(ORDERS)
            is_past = all(old < at <= end for old, at, end in zip(before, positions, ends, strict=True))
            return not is_past and f"it is at {positions} of {ends}"

        wait_while(problem, f"output: the job makes progress on {self.active}")

    @contextlib.contextmanager
    def idle(self):
        """Pauses the shop, lets the job finish, and checks the application's results."""
        self.wait_for_job()
        with self.application.paused():
            wait_until(lambda: self.active.positions() == self.active.ends(ORDERS), "output: the job finishes")
            self.oracle.check_outputs(self.active)
            self.oracle.check_rights(self.active)
            yield

    def difference(self):
        """How the standby differs from an idle active site, if it does."""
        views = {"positions": Site.positions, "allowed users": Site.allowed}
        views |= {f"ends of {topic}": lambda site, topic=topic: site.ends(topic) for topic in TOPICS}
        for name, view in views.items():
            if (here := view(self.standby)) != (there := view(self.active)):
                return f"the {name} are {here} on {self.standby} and {there} on {self.active}"
        lacking = [schema for schema in self.oracle.schemas if not self.standby.has_schema(schema)]
        return lacking and f"{self.standby} lacks {lacking}"

    def settle(self):
        """Leaves the link alone until it says that it has everything, which must be true."""
        self.lift_throttle()
        with self.idle():
            self.oracle.note_positions(self.active)
            since = time.monotonic()

            def problem():
                status = self.observe()
                stale = [part for part in PARTS if status.covered.get(part, since) <= since]
                return status.not_protected or (stale and f"no recent check of {stale}")

            wait_while(problem, "convergence: the link protects everything")
            if difference := self.difference():
                raise Failed(f"protected: nothing is listed, but {difference}")
            self.oracle.check_decoding(self.standby)
        self.say("everything is protected")

    def check_trials(self):
        moved = [group for group, positions in self.trials.items() if self.standby.positions(group) != positions]
        require_none(moved, "ownership", f"trials that have lost their positions on {self.standby}")

    def move_application(self, is_planned):
        """Makes the standby the active site. Returns the users whose revocation has not reached it."""
        unrevoked = self.oracle.switch(self.standby, next(self.application.numbers), is_planned)
        self.check_trials()
        while self.trials:
            self.standby.run(f"group delete {self.trials.popitem()[0]}")
        # A reversed link keeps the rate.
        self.active, self.standby = self.standby, self.active
        self.oracle.counts["switches"] += 1
        # As a serializer does when it starts.
        for topic in TOPICS:
            self.application.use(topic, self.register(f"{topic}-value", self.application.schemas[topic].revision))
        self.application.start(self.active)
        self.say(f"the application runs on {self.active}")
        return unrevoked

    def fail_over(self):
        """Returns the users whose revocation is lost. The former source is left as it is."""
        self.observe("failover --dry-run")
        self.say(f"fail over to {self.standby}")
        self.warm.stop()
        done = self.standby.attempt(f"link failover {LINK} --json")
        findings = json.loads(done.stdout or "{}").get("findings", [])
        if done.returncode and all(it["cause"] != "pending-handover" for it in findings):
            raise Failed(f"convergence: the failover is refused: {done.stderr}")
        self.say(f"  it gives up: {'; '.join(it['detail'] for it in findings) or 'nothing'}")
        self.application.kill()
        unrevoked = self.move_application(is_planned=False)
        with self.idle():
            return unrevoked

    def write_to_former_source(self, schema):
        """Places orders on the wrong site, which the active one must report. Returns them."""
        orders = {next(self.application.numbers) for _ in range(10)}
        self.say(f"a forgotten producer writes to {self.standby}")
        producer, errors = Producer(self.standby.config | {"enable.idempotence": True}), []
        for order in orders:
            producer.produce(ORDERS, encode(schema, order), on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(PATIENCE_SECONDS) == 0 and not any(errors), errors
        what = "protected: writes on both sides are listed"
        wait_until(lambda: self.active.status().find("stranded-records", ORDERS), what, 60, 0.5)
        if self.active.attempt(f"link reverse {LINK}").returncode != 1:
            raise Failed("protected: a reversal without a flag accepts a diverged topic")
        return orders

    def reverse(self, site, flag=""):
        """Repeats the command while it refuses, as it does until an open transaction has timed out."""
        self.say(f"reverse on {site} {flag}")
        refusals = set()

        def refusal():
            done = site.attempt(f"link reverse {LINK} --timeout 1m {flag}")
            if done.returncode and done.stderr not in refusals:
                refusals.add(done.stderr)
                self.say(f"  refused: {' '.join(done.stderr.split())}")
            return done.returncode and done.stderr

        wait_while(refusal, "convergence: the link is reversed")
        (self.standby if site is self.active else self.active).linked_at = time.monotonic()

    def delete_tails(self, expected_orders):
        """Deletes the topics that a reversal has set aside, which must have these orders."""
        tails = sorted(topic for topic in self.standby.topics() if ".diverged-" in topic)
        kept = {order for topic in tails if topic.startswith(ORDERS) for order, _ in self.standby.read(topic)}
        require_none(expected_orders - kept, "protected", f"diverged orders that {self.standby} has not set aside")
        for topic in tails:
            self.say(f"delete {topic}")
            self.standby.run(f"topic delete {topic}")

    def repeat_revocations(self, users):
        """After a reversal, the link must name each lost revocation instead of copying the grant back."""

        def unlisted():
            status = self.observe()
            self.oracle.check_revocations(self.standby)
            return [user for user in users if not status.find("revoked-grant", f"User:{user}")]

        wait_while(unlisted, "rights: the lost revocations are listed")
        for user in sorted(users):
            self.revoke(user)

    def swap_roles(self):
        """A planned reversal, which loses and repeats nothing."""
        self.lift_throttle()
        self.wait_for_job()
        self.application.stop()
        self.oracle.note_positions(self.active)
        self.warm.stop()
        self.reverse(self.standby)
        self.move_application(is_planned=True)
        self.wait_for_mirrors()
