import pathlib
import shutil
import tempfile

import pytest

from harness import namespaces
from harness.clocks import clock  # noqa: F401
from harness.cluster import PATIENT, Cluster
from harness.devices import Device
from harness.fleet_scenarios import cloud  # noqa: F401
from harness.forms import FULL
from harness.gateway import Gateway
from harness.managed import Fleet
from harness.net import Net
from harness.node import binary
from harness.s3_fixtures import bucket, each_bucket, fake_s3  # noqa: F401
from harness.seeds import SEED, seeded


def pytest_report_header():
    return f"posthouse: {binary() or 'not built'}; {'full' if FULL else 'short'} forms; PH_SEED={SEED}"


@pytest.fixture
def full():
    """Whether the long forms are asked for: tools/dev test --full."""
    return FULL


@pytest.fixture
def program():
    found = binary()
    assert found, "posthouse is not built"
    return found


@pytest.fixture
def rng(request):
    """The random choices of one test."""
    return seeded(request.node.name)


@pytest.fixture
def net(program, tmp_path, rng):
    made = Net(program, tmp_path, rng)
    yield made
    for node in made.nodes:
        print(f"--- last of the log of {node.name}\n{node.log(whole=True)[-2500:]}")
    made.end()


@pytest.fixture(scope="module")
def private_network():
    """Runs a module in its own network namespace. Chromium aborts its pending requests when an address of the host changes,
    which each test with namespaces.Namespaces causes. Without root, those tests do not run."""
    if not namespaces.available():
        yield
        return
    with namespaces.entered(None):
        yield


@pytest.fixture
def shops(net):
    """The operator's directory of a fleet, without nodes."""
    made = Fleet(net)
    yield made
    made.end()


@pytest.fixture
def make_cluster(net):
    """Returns a function that makes a Cluster. The test fails if one of the nodes ends by itself. If the nodes must
    detect a frozen or unreachable node, pass peer_timeout=None for the default."""
    made = []

    def make(*arguments, peer_timeout=PATIENT, **options):
        if options.get("namespaces") and not namespaces.available():
            pytest.skip("needs root, for network namespaces")
        made.append(Cluster(net, *arguments, peer_timeout=peer_timeout, **options))
        return made[-1]

    yield make
    crashed = [node.name for cluster in made for node in cluster.running() if not node.running()]
    for cluster in made:
        cluster.end()
    assert not crashed


@pytest.fixture
def device():
    """Returns a function that makes a Device, connected and subscribed."""
    made = []

    def make(*arguments, **options):
        made.append(Device(*arguments, **options))
        return made[-1].wait_idle()

    yield make
    for one in made:
        one.stopping = True
    assert not [one.error for one in made if one.error]


@pytest.fixture
def open_net(program, rng):
    """Like net, in a folder that other users can reach. The program is copied there, because the tree may lie in a home
    directory."""
    folder = pathlib.Path(tempfile.mkdtemp(prefix="posthouse-test-", dir="/var/tmp"))
    folder.chmod(0o755)
    made = Net(shutil.copy(program, folder / "program"), folder, rng)
    yield made
    for node in made.nodes:
        print(f"--- last of the log of {node.name}\n{node.log(whole=True)[-2500:]}")
    made.end()
    shutil.rmtree(folder)


@pytest.fixture
def gateway(program, net, tmp_path):
    made = Gateway(program, net, tmp_path / "gw")
    yield made
    made.systemd.end()
    print(made.systemd.log()[-3000:])
