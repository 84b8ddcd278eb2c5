"""Usage: python -m migration_guide JANGBU. Only the guide's example addresses are replaced."""

import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Producer
from harness import wait_until

from .site import SECONDS, Site
from .workload import MONTH_AGO_MS, Workload, read, table


def migrate(site: Site) -> None:
    workload = Workload(site)
    site.follow("Prepare")
    assert "not found on the target" in site.jangbu("compare old new", code=1)
    site.follow("Mirror")
    # Records that are trimmed before they are copied would be an obstacle.
    wait_until(lambda: read(site.new, "trimmed") == read(site.old, "trimmed"), "the link copies", SECONDS, pause=1)
    site.jangbu("consume orders --from-beginning --count 1 --group trial-billing --cluster new")
    workload.write(int(time.time() * 1000))
    workload.trim(200)
    workload.register("late-value", scale=3)
    positions = workload.commit()
    site.follow("Cut over")
    check_copy(site, workload, positions)
    site.follow("Finish")
    assert not site.sections, "the guide has sections that were not run"
    check_application(site)


def check_copy(site: Site, workload: Workload, positions: list[tuple[str, int, str]]) -> None:
    print(site.jangbu("compare old new --allow-trimmed --exclude-group trial-*"), end="")
    orders = [read(site.new, "orders", partition) for partition in range(3)]
    assert orders == [read(site.old, "orders", partition) for partition in range(3)]
    assert sum(map(len, orders)) == workload.committed and orders[0][0][3] == MONTH_AGO_MS
    assert read(site.new, "audit") == read(site.old, "audit")
    assert table(read(site.new, "accounts")) == table(read(site.old, "accounts"))
    for position in positions:
        view = table if position[0] == "accounts" else list
        assert view(read(site.new, *position)) == view(read(site.old, *position)), position
    assert site.jangbu("schema list --cluster new") == site.jangbu(f"schema list --registry {site.registry}")
    print("ok records, group positions and schemas are those of the source")


def check_application(site: Site) -> None:
    producer = Producer(site.billing)
    producer.produce("orders", b"after", partition=0)
    assert producer.flush(SECONDS) == 0
    assert read(site.billing, "orders", 0, "billing")[-1][1] == b"after"
    assert "orders-0: only the target has" in site.jangbu("compare old new --allow-trimmed", code=1)
    print("ok an application goes on with its password and ACLs")


def main() -> None:
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="migration-")))
        try:
            migrate(Site(stack, home, *sys.argv[1:]))
        except BaseException:
            for log in sorted(home.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text()[-2000:]}", file=sys.stderr)
            raise


main()
