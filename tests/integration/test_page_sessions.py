"""Types the sessions that pages of the manual show, on machines with the layout of the package, and compares the output."""
import re
import tomllib

from harness import machines
from harness.job_pages import block, combined
from harness.recipes import Recipe, shows
from harness.restricted_login import ANNA, Appliance
from harness.toml_text import document
from harness.waiting import wait_until

site = machines.site  # a fixture
TLS = {"tls": block("recipes.md", "tls.ca")["tls"]}
# Times, versions, hashes, keys and generated passwords.
VARYING = re.compile(r"\d{4}-\d\d-\d\dT[\d:]+Z| \d\.\d+\.\d+ |\b[0-9a-f]{8,}\b")


def type_in(machine, session, repeat=False):
    """A command may fail, if the page shows its error. With `repeat`, the test waits as a reader would."""
    script = "set +e; exec 2>&1\n" + "\n".join(re.findall(r"^\$ (.*)", session, re.M))
    shown, output = re.sub(r"^\$ .*\n", "", session, flags=re.M), ""

    def agrees():
        nonlocal output
        output = machine.attempt(script).stdout
        return shows(shown, output, VARYING)
    assert wait_until(agrees, 60, lambda: output, step=0.5) if repeat else agrees(), f"{session}\n{output}"


def sessions(page, title=None):
    return Recipe(title, page).blocks["console"]


def extend(machine, *examples):
    tables = tomllib.loads(machine.run("cat /etc/posthouse/posthouse.toml"))
    for example in examples:
        tables = combined(tables, tomllib.loads(example) if isinstance(example, str) else example)
    machine.write("next.toml", document(tables))
    machine.run("posthouse config apply next.toml")


def certified(site):
    """Returns gw-17 after the first steps of certificates.md. The authority is in its home."""
    gw = site["gw-17"]
    for session in sessions("certificates.md"):
        type_in(gw, session)
    extend(gw, TLS)
    return gw


def test_a_durable_session_survives_a_restart(site):
    type_in(site["gw-17"], sessions("mqtt.md")[0])


def test_users_are_confined_generated_and_banned(site):
    gw = certified(site)
    extend(gw, Recipe(None, "access.md").toml[0])
    for session in sessions("access.md"):
        type_in(gw, session)


def test_a_device_with_a_certificate_is_revoked(site):
    gw = certified(site)
    extend(gw, *Recipe("Client certificates (mTLS)", "access.md").toml)

    def connects(name):
        return gw.attempt(f"mosquitto_pub -h gw-17.example -p 8883 --cafile authority/ca.crt --cert authority/{name}.crt "
                          f"--key authority/{name}.key -q 1 -t a -m 1").returncode == 0
    for name in "meter-17", "meter-18":
        gw.run(f"posthouse pki issue authority {name} --role client")
        assert connects(name)
    gw.run(Recipe("Revoke", "certificates.md").scripts[0].replace("gw-17", "meter-17").replace("fra-1", "gw-17"))
    assert not connects("meter-17") and connects("meter-18")


def test_routes_are_explained(site):
    gw = certified(site)
    extend(gw, Recipe(None, "routes.md").toml[0])
    type_in(gw, sessions("routes.md")[0])


def test_events_wait_or_are_dropped_and_a_flush_names_the_cause(site):
    gw = certified(site)
    extend(gw, {"upstream": [{"name": "datacenter", "addresses": ["127.0.0.1:3706"]}]}, Recipe(None, "buffering.md").toml[0])
    gw.run("seq -f %01000g 1000 | mosquitto_pub -q 1 -t orders/1 -l; seq -f %01000g 3000 | mosquitto_pub -q 1 -t sensors/1 -l")
    # The number of readings in one MiB depends on the encoding.
    type_in(gw, re.sub(r"1991.*1009", "...", sessions("buffering.md")[0]), repeat=True)
    failed = sessions("buffering.md")[-1].replace("fra-1.example", "127.0.0.1")
    type_in(gw, re.sub(r"^ok .*", "...", failed, flags=re.M).replace("not flushed", "... not flushed"))


def test_a_new_machine_takes_the_place_of_an_old_one(site):
    """gpg would ask for a passphrase, so `cat` takes its place."""
    page, operator = Recipe(None, "backup.md"), site["operator"]
    certified(site).run("posthouse users generate meter-17")
    operator.run(page.scripts[0].replace("admin@", "root@").replace("gpg --symmetric", "cat"))
    new = site.replace("gw-17")
    type_in(operator, page.blocks["console"][0].replace("admin@new", "root@gw-17").replace("gpg --decrypt", "cat"))
    assert "meter-17" in new.run("posthouse users list")


def test_a_program_lists_the_clients(site):
    page, gw = Recipe(None, "api.md"), site["gw-17"]
    extend(gw, page.toml[0])
    gw.run("mosquitto_sub -i meter-17 -c -t a -E")
    type_in(gw, page.blocks["console"][0])
    assert '"meter-17"' in page.run_next(gw)


def test_a_change_is_checked_applied_rolled_back_and_confirmed(site):
    gw = site["gw"]
    _, applied, rolled_back, confirmed, _ = sessions("configuration.md")
    gw.run("cp /etc/posthouse/posthouse.toml next.toml; printf '[broker]\\nsession_expiry = \"7d\"\\n' >> next.toml")
    for session in applied, rolled_back, confirmed:
        type_in(gw, session)


def test_a_gateway_enrols_and_is_revoked(site):
    page, operator, shop = Recipe(None, "enrolment.md"), site["operator"], site["shop-17"]
    Appliance(site, "fra", {"authorized_keys": ANNA})
    page.run_next(operator)
    operator.run("ssh root@shop-17 'cat > shop-17.tar' < shop-17.tar")
    shop.run(page.scripts[0].removeprefix("sudo "))
    enrolled, revoked = page.blocks["console"]
    type_in(operator, enrolled, repeat=True)
    wait_until(lambda: shop.attempt("posthouse selftest").returncode == 0, 60, "the path works", step=0.5)
    type_in(site["fra"], revoked)
    wait_until(lambda: shop.attempt("posthouse selftest").returncode == 1, 60, "the gateway is refused", step=0.5)
