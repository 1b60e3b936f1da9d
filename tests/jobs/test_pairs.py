"""Each source with each output, as the manual configures them (TESTING.md, "Jobs").

The pairs mostly wait. So the fixture runs all selected ones at once, with a thread and a node for each output, and each test
only reports the result of its pair."""
import collections
import concurrent.futures
import random
import threading
import traceback

import pytest

from harness import journald
from harness.forms import FULL
from harness.job_gateway import SCENARIOS, Gateway
from harness.job_outputs import OUTPUTS
from harness.job_sources import SOURCES, Sdk
from harness.net import Net
from harness.node import Ports, binary


def cases():
    """The short form gives each source and each output each scenario, in other pairs each time."""
    sources, outputs = list(SOURCES), list(OUTPUTS)
    for shift, scenario in enumerate(SCENARIOS):
        sample = {(sources[(at + 3 * shift) % len(sources)], outputs[at % len(outputs)])
                  for at in range(max(len(sources), len(outputs)))}
        yield from ((scenario, source, output) for output in outputs for source in sources
                    if FULL or scenario == "trickle" or (source, output) in sample)


def can_run(source):
    return source != "journal" or journald.available()


class SharedPorts(Ports):
    lock = threading.Lock()

    def take(self):
        with self.lock:
            return super().take()


def run(net, sdk, output, plan):
    """`plan` has for each scenario the future of each source."""
    sources = {name: kind for name, kind in SOURCES.items() if any(name in futures for futures in plan.values())}
    gateway = None
    try:
        gateway = Gateway(net, sdk, f"gw-{output}", OUTPUTS[output], sources)
        gateway.start()
        for scenario in (one for one in SCENARIOS if one in plan):
            for source, faults in gateway.run(scenario, list(plan[scenario])).items():
                plan[scenario][source].set_result(faults and [*faults, f"the node's folder is {gateway.node.folder}"])
    except BaseException:  # each test that has no result yet reports it
        for future in (future for futures in plan.values() for future in futures.values() if not future.done()):
            future.set_result([traceback.format_exc()])
    finally:
        if gateway:
            gateway.end()


@pytest.fixture(scope="module")
def results(request, tmp_path_factory):
    assert binary(), "posthouse is not built"
    plans, sdk = collections.defaultdict(lambda: collections.defaultdict(dict)), Sdk()
    for case in (item.callspec.params for item in request.session.items if item.module is request.module):
        if can_run(case["source"]):
            plans[case["output"]][case["scenario"]][case["source"]] = concurrent.futures.Future()
    with concurrent.futures.ThreadPoolExecutor(len(OUTPUTS)) as pool:
        threads = []
        for output, plan in plans.items():
            net = Net(binary(), tmp_path_factory.mktemp(output), random.Random())
            net.ports = SharedPorts(net.random)
            threads.append(pool.submit(run, net, sdk, output, plan))
        yield plans
    sdk.end()
    for thread in threads:
        thread.result()


@pytest.mark.parametrize("scenario, source, output", list(cases()))
def test_job(results, scenario, source, output):
    if not can_run(source):
        pytest.skip(journald.NEEDS)
    if faults := results[output][scenario][source].result():
        pytest.fail("\n".join(faults), pytrace=False)
