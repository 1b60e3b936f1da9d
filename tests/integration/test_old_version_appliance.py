"""An appliance that the real program of the previous release has set up, after an update and after its rollback."""
from harness import previous
from harness.machines import site  # noqa: F401
from harness.restricted_login import ANNA, BERT, CLEO, CONFIG, PLAIN, Appliance, connects


def test_the_settings_survive_an_update_and_its_rollback(site, program):  # noqa: F811
    def run_version(path):
        (site.folder / "bin/posthouse").unlink()
        (site.folder / "bin/posthouse").symlink_to(path)
        for machine in site.machines.values():
            machine.run(f"mount --bind {path} /run/program")
    old = previous.LAST.program(program)
    run_version(old)
    site["gw"].run(f"chgrp posthouse {CONFIG}")  # an image has no such file yet, so it gets the group of its directory
    gw = Appliance(site, "gw", {"posthouse.toml": "# factory\n" + PLAIN, "authorized_keys": ANNA})
    hashed = gw.ssh("users hash -p secret").strip()
    ann, bob = (f'[[broker.user]]\nusername = "{name}"\npassword_hash = "{hashed}"\n' for name in ("ann", "bob"))
    system = f'[system]\nadmin_keys = ["{BERT}"]\n'
    gw.machine.write("own.toml", PLAIN + ann + bob + system)
    gw.ssh("config apply --no-confirm < own.toml")
    gw.ssh("backup --private-keys > old.backup")

    run_version(program)
    gw.boot()
    gw.supply({"authorized_keys": f"{ANNA}\n{CLEO}\n"})
    gw.ssh("firstboot --import")
    assert gw.read(CONFIG) == gw.read("own.toml") and gw.administrators() == ["anna", "bert", "cleo"]
    gw.ssh("system remove-key bert")
    gw.ssh("restore --no-confirm < old.backup")
    gw.ssh("config put spare.txt --no-confirm < own.toml")
    gw.ssh("backup --private-keys > new.backup")
    gw.apply(PLAIN + ann + system)

    run_version(old)
    gw.boot()
    assert gw.administrators() == ["anna", "cleo"]
    assert connects(gw, "-u ann -P secret") and not connects(gw, "-u bob -P secret")
    gw.ssh("restore --no-confirm < new.backup")
    assert connects(gw, "-u bob -P secret")
