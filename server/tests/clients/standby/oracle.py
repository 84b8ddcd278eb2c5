"""What the application and its operator rely on. A failure's message begins with the name of its check:

    output      Every order on the active site has an invoice, and only a failover repeats one.
    decoding    Every record decodes with the registry of the site that holds it.
    rights      The active site allows exactly the granted users, and no site allows one that was revoked on it.
    protected   The standby has whatever status has called protected, then and after a switch.
    ownership   The standby refuses to change what is copied, and leaves its own groups alone (early.py).

Times are those of `time.monotonic`, taken after the acknowledgement, so a change is never older than it is dated.
"""

import math
import time
from collections import Counter, defaultdict

from harness import Failed

from .records import INVOICES, ORDERS, TOPICS
from .site import COPIED_PARTS

PARTS = ("records", *COPIED_PARTS)


def require_none(found, check, what):
    if found:
        raise Failed(f"{check}: {what}: {len(found)}, such as {sorted(found)[:5]}")


class Oracle:
    def __init__(self, receipts):
        # The history of the active site: by order, user or schema, when it was acknowledged.
        self.receipts, self.granted, self.revoked, self.schemas = receipts, {}, {}, {}
        self.positions = []
        self.revoked_on = defaultdict(set)
        # By part, the time up to which status has vouched for that history.
        self.covered = {}
        self.repeatable_end = 0
        self.counts = Counter()

    def note_positions(self, active):
        positions = active.positions()
        self.positions.append((time.monotonic(), positions))

    def believe(self, status, standby):
        """Checks the claims of a status at once, and keeps them for the next switch."""
        self.check_covered(standby, status.covered)
        for part, until in status.covered.items():
            self.covered[part] = max(until, self.covered.get(part, until))
            self.counts[f"claims about {part}"] += 1

    def check_covered(self, site, covered):
        def older(history, part):
            return {key for key, when in history.items() if when < covered[part]}

        if "records" in covered:
            ends = site.ends(ORDERS)
            lacking = {order: it.time for order, it in self.receipts.copy().items() if it.offset >= ends[it.partition]}
            require_none(older(lacking, "records"), "protected", f"orders that {site} lacks")
        if "acls" in covered:
            allowed = site.allowed()
            require_none(older(self.revoked, "acls") & allowed, "protected", f"revoked users that {site} allows")
            require_none(older(self.granted, "acls") - allowed, "protected", f"grants that {site} lacks")
        if "schemas" in covered:
            newest = sorted(older(self.schemas, "schemas"), key=self.schemas.get)[-8:]
            require_none([it for it in newest if not site.has_schema(it)], "protected", f"schemas that {site} lacks")
        if due := [positions for when, positions in self.positions if when < covered.get("groups", -math.inf)]:
            found = site.positions()
            if any(here < there for here, there in zip(found, due[-1], strict=True)):
                raise Failed(f"protected: the job's position on {site} is {found}, and should have reached {due[-1]}")

    def switch(self, survivor, next_order, is_planned):
        """Checks what the new active site has, and forgets the rest. Returns the users whose revocation was lost."""
        covered = dict.fromkeys(PARTS, math.inf) if is_planned else self.covered
        self.check_covered(survivor, covered)
        lost = self.receipts.keys() - {order for order, _ in survivor.read(ORDERS)}
        promised = {order for order in lost if self.receipts[order].time < covered.get("records", -math.inf)}
        require_none(promised, "protected", f"orders that {survivor} has lost")
        self.check_decoding(survivor)
        self.check_revocations(survivor)

        if not is_planned:
            self.repeatable_end = next_order
            self.counts["orders lost in failovers"] += len(lost)
        for order in lost:
            del self.receipts[order]
        allowed = survivor.allowed()
        unrevoked = allowed & self.revoked.keys()
        self.granted = {user: self.granted.get(user, time.monotonic()) for user in allowed}
        self.revoked = {user: when for user, when in self.revoked.items() if user not in allowed}
        self.schemas = {schema: when for schema, when in self.schemas.items() if survivor.has_schema(schema)}
        self.positions, self.covered = [], {}
        return unrevoked

    def check_outputs(self, active):
        """The job must have finished its input."""
        orders = {order for order, _ in active.read(ORDERS)}
        invoices = Counter(order for order, _ in active.read(INVOICES))
        require_none(self.receipts.keys() - orders, "output", f"acknowledged orders that {active} lacks")
        require_none(orders - invoices.keys(), "output", f"orders without an invoice on {active}")
        repeated = {order for order, count in invoices.items() if count > 1 and order >= self.repeatable_end}
        require_none(repeated, "output", f"orders with several invoices on {active}, without a failover")
        self.counts["orders"] = len(orders)

    def check_decoding(self, site):
        used = {schema for topic in TOPICS for _, schema in site.read(topic)}
        unknown = {schema for schema in used if not site.has_schema(schema)}
        require_none(unknown, "decoding", f"schemas of records on {site} that its registry lacks")
        self.counts["schemas in records"] = len(used)

    def check_revocations(self, site):
        returned = site.allowed() & self.revoked_on[site.name]
        require_none(returned, "rights", f"users that were revoked on {site}, and are allowed there again")

    def check_rights(self, site):
        allowed = site.allowed()
        require_none(allowed - self.granted.keys(), "rights", f"users without a grant that {site} allows")
        require_none(self.granted.keys() - allowed, "rights", f"grants that {site} lacks")

    def check_not_vacuous(self):
        least = {"orders": 100, "schemas in records": 3, "revocations": 1, "switches": 1}
        least |= {f"claims about {part}": 1 for part in PARTS}
        require_none([name for name in least if self.counts[name] < least[name]], "vacuous", "counts that are too low")
