"""Deployments and operators from a seed, with real processes (TESTING.md, "Generated deployments").

  PH_DEPLOYMENT=N            runs this seed instead of the sample
  PH_DEPLOYMENT_SECONDS=N    the duration of the long form
"""
import contextlib
import os
import pprint
import random
import shutil
import time

import pytest

from harness.deployment import Deployment
from harness.deployment_audit import check_audit
from harness.deployment_operator import Operator
from harness.deployment_plan import INPUTS, draw
from harness.forms import long_form
from harness.net import Net

SAMPLE = (5160, 95266, 55)


def run_seed(program, folder, seed):
    choices = random.Random(seed)
    plan = draw(choices)
    print(f"again: PH_DEPLOYMENT={seed} tools/dev test integration.deployments\n{pprint.pformat(plan, width=130)}")
    folder.mkdir()
    # Ports and producers draw as often as timing requires, so they must not share the operator's generator.
    net = Net(program, folder, random.Random())
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(net.end)
        deployment = Deployment(plan, net, random.Random(choices.random()), cleanup)
        Operator(deployment, choices).run()
        deployment.check_delivery()
        deployment.note("each acknowledged event has arrived")
        for end in plan.ends():
            check_audit(deployment, end)
    shutil.rmtree(folder)


@pytest.mark.parametrize("seed", [int(os.environ["PH_DEPLOYMENT"])] if "PH_DEPLOYMENT" in os.environ else SAMPLE)
def test_each_acknowledged_event_arrives_and_the_audit_counts_the_others(program, tmp_path, seed):
    run_seed(program, tmp_path / "run", seed)


def test_the_sample_has_each_input_both_ack_modes_and_the_peers_that_the_simulator_lacks():
    plans = [draw(random.Random(seed)) for seed in SAMPLE]
    assert {kind for plan in plans for kind in plan.inputs} == set(INPUTS)
    assert {plan.far for plan in plans} == {False, True}
    assert {group.target for plan in plans for group in plan.groups.values()} >= {"files", "kafka", "broker", "syslog"}


@long_form
def test_new_seeds_for_a_given_time(program, tmp_path, rng, capsys):
    until = time.monotonic() + int(os.environ.get("PH_DEPLOYMENT_SECONDS", 120))
    while time.monotonic() < until:
        capsys.readouterr()  # a failure shows only its own seed
        run_seed(program, tmp_path / "run", rng.randrange(1 << 32))
