#include "host/system/provision.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>

#include "host/inventory/admin_keys.h"
#include "host/system/first_boot.h"
#include "host/system/import_record.h"
#include "host/system/places.h"
#include "host/system/reset_keys.h"
#include "io/tls/pki.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
namespace fs = std::filesystem;

const std::string kValid = "[[listener]]\nbind = \"[::]:1883\"\ntls = false\n";
const std::string kDefault = "# default\n" + kValid;
const std::string kAnna = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f anna";
const std::string kBert = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f bert";

/// An empty machine below a directory, and directories that stand for mounted volumes.
class Provisioning : public testing::Test {
 protected:
  Provisioning() {
    put(root_ / std::string(kDefaultConfiguration), kDefault);
    fs::create_directories(root_ / "etc/posthouse");
    fs::create_directories(root_ / "var/lib/posthouse-system");
  }
  static void put(const std::string& path, std::string_view text) {
    fs::create_directories(fs::path(path).parent_path());
    io::write_file(path, text);
  }
  SettingsSource source(const std::string& name) {
    fs::create_directories(volumes_ / name);
    return {name, volumes_ / name, "", [] { return Result<>(); }, false, name == "stick"};
  }
  ProvisioningReport import(const std::vector<SettingsSource>& sources) { return provision(root_.path(), sources); }
  std::string own(std::string_view path) const { return io::read_file(root_.path() + std::string(path)); }

  io::TemporaryDirectory root_, volumes_;
};

TEST_F(Provisioning, the_first_start_makes_the_certificate_of_the_default_listener_once) {
  const std::string files = root_ / "etc/posthouse/tls/mqtts";
  const std::string text =
      "[[listener]]\nbind = '[::]:8883'\ntls = true\ncert = '" + files + ".crt'\nkey = '" + files + ".key'\n";
  const SettingsSource partition = source("partition");
  put(partition.file("posthouse.toml"), text);
  EXPECT_THAT(import({partition}).errors, IsEmpty());
  EXPECT_EQ(own(kConfiguration), text);
  const std::string key = io::read_file(files + ".key");
  EXPECT_THAT(key, HasSubstr("PRIVATE KEY"));
  EXPECT_FALSE(fs::exists(root_ / "etc/posthouse/.authority"));

  put(root_ / std::string(kDefaultConfiguration), text);
  fs::remove(root_ / std::string(kConfiguration));
  EXPECT_THAT(import({}).errors, IsEmpty());
  EXPECT_EQ(io::read_file(files + ".key"), key);
}

TEST_F(Provisioning, a_reset_names_the_removed_key_that_returns_and_the_one_that_ends) {
  const SettingsSource seed = source("seed");
  put(seed.file("authorized_keys"), kAnna + "\n");
  import({seed});
  fs::create_directories(root_ / "run/posthouse-system");
  {
    AdminKeys keys = AdminKeys::open(root_.path()).value();
    keys.add(kBert);
    keys.bar(key_fingerprint(kAnna));
    ASSERT_TRUE(keys.save());
  }
  const std::string anna = "  " + key_fingerprint(kAnna) + " anna", bert = "  " + key_fingerprint(kBert) + " bert\n";
  const std::string returns =
      "These SSH keys will work afterwards:\n" + anna + "   REMOVED BEFORE, but the first start imports it\n";
  EXPECT_EQ(describe_keys_after_reset(root_.path(), {seed}), returns + "These SSH keys will no longer work:\n" + bert);
  EXPECT_THAT(describe_keys_after_reset(root_.path(), {}).value(), testing::StartsWith("No SSH key will work"));

  put(seed.file("posthouse.toml"), "[system]\nadmin_keys = [\"" + kBert + "\"]\n" + kValid);
  EXPECT_THAT(describe_keys_after_reset(root_.path(), {seed}).value(),
              testing::AllOf(HasSubstr(anna), HasSubstr(bert), testing::Not(HasSubstr("no longer"))));
  EXPECT_EQ(own(kConfiguration), kDefault);
  EXPECT_TRUE(fs::is_empty(root_ / "run/posthouse-system"));
}

TEST_F(Provisioning, mask_of_a_shared_invitation_becomes_a_name_that_stays) {
  const SettingsSource seed = source("seed");
  put(seed.file("posthouse.toml"), "# shop-*\n[node]\nname = \"shop-*\"\n" + kValid);
  EXPECT_THAT(import({seed}).errors, IsEmpty());
  const std::string first = own(kConfiguration);
  EXPECT_THAT(first, testing::ContainsRegex("name = \"shop-[0-9a-f]{10}\""));
  EXPECT_THAT(provision(root_.path(), {seed}, {.requested = true, .again = true}).imported,
              ElementsAre("posthouse.toml from seed"));
  EXPECT_EQ(own(kConfiguration), first);
}

TEST_F(Provisioning, without_sources_gives_the_default_configuration) {
  EXPECT_EQ(import({}).to_string(), "");
  EXPECT_EQ(own(kConfiguration), kDefault);
}

TEST_F(Provisioning, repeats_no_configuration_of_the_image) {
  const SettingsSource partition = source("partition");
  put(partition.file("posthouse.toml"), kDefault);
  put(partition.file("authorized_keys"), kAnna);
  import({partition});
  put(root_.path() + std::string(kConfiguration), kValid);
  EXPECT_THAT(provision(root_.path(), {partition}, {.requested = true, .again = true}).imported,
              ElementsAre("authorized_keys from partition"));
  put(partition.file("force"), "");
  EXPECT_THAT(import({partition}).imported, ElementsAre("authorized_keys from partition"));
  EXPECT_EQ(own(kConfiguration), kValid);
}

TEST_F(Provisioning, finds_the_system_table_before_the_import) {
  const std::vector<SettingsSource> sources = {source("empty"), source("stick"), source("partition")};
  EXPECT_FALSE(system_in(sources));
  put(volumes_ / "partition/posthouse.toml", "[system]\r\nencrypt = \"tpm2\"\r\n[wrong]\r\n");
  EXPECT_EQ(system_in(sources).value().encrypt, settings::DiskEncryption::tpm2);
  put(volumes_ / "stick/posthouse.toml", kValid);
  EXPECT_EQ(system_in(sources).value_or(settings::System{}).encrypt, settings::DiskEncryption::none);
}

TEST_F(Provisioning, takes_each_file_from_the_first_source_that_has_it) {
  const std::vector<SettingsSource> sources = {source("stick"), source("partition")};
  put(volumes_ / "stick/posthouse.toml", "\xEF\xBB\xBF[node]\r\nname = \"gw-17\"\r\n" + kValid);
  put(volumes_ / "partition/posthouse.toml", kValid);
  put(volumes_ / "partition/authorized_keys", "# admins\r\n" + kAnna + "\r\n");
  put(volumes_ / "partition/wan.network", "[Match]\nName=wan\n");
  const ProvisioningReport report = import(sources);
  EXPECT_THAT(report.errors, IsEmpty());
  EXPECT_THAT(report.imported,
              ElementsAre("authorized_keys from partition", "wan.network from partition", "posthouse.toml from stick"));
  EXPECT_EQ(own(kConfiguration), "[node]\nname = \"gw-17\"\n" + kValid);
  EXPECT_EQ(own(kLocalKeys), kAnna + "\n");
  EXPECT_EQ(own("/var/lib/posthouse-system/network/wan.network"), "[Match]\nName=wan\n");
  struct stat rights{};
  ASSERT_EQ(::stat((root_.path() + std::string(kConfiguration)).c_str(), &rights), 0);
  EXPECT_EQ(rights.st_mode & 0777, 0640u);
}

TEST_F(Provisioning, happens_once_unless_it_is_forced) {
  const std::vector<SettingsSource> sources = {source("partition")};
  put(volumes_ / "partition/posthouse.toml", "# one\n" + kValid);
  import(sources);
  const std::string changed = "# changed over SSH\n" + kValid;
  put(root_.path() + std::string(kConfiguration), changed);
  put(volumes_ / "partition/posthouse.toml", "# two\n" + kValid);
  EXPECT_EQ(import(sources).to_string(), "");
  EXPECT_EQ(own(kConfiguration), changed);

  put(volumes_ / "partition/force", "");
  EXPECT_THAT(import(sources).imported, ElementsAre("posthouse.toml from partition"));
  EXPECT_EQ(own(kConfiguration), "# two\n" + kValid);
  // The file stays on the volume, but the next starts do not undo later changes.
  put(root_.path() + std::string(kConfiguration), changed);
  EXPECT_EQ(import(sources).to_string(), "");
  EXPECT_EQ(own(kConfiguration), changed);
  put(volumes_ / "partition/force", "again");
  EXPECT_THAT(import(sources).imported, ElementsAre("posthouse.toml from partition"));
}

TEST_F(Provisioning, reports_an_invalid_configuration_and_keeps_the_machine_reachable) {
  const std::vector<SettingsSource> sources = {source("partition")};
  const std::string interface = "[[system.interface]]\nname = \"enp1s0\"\naddresses = [\"192.0.2.10/24\"]\n";
  put(volumes_ / "partition/posthouse.toml", "[[listener]]\nbnd = \"[::]:1883\"\n" + interface);
  put(volumes_ / "partition/authorized_keys", kAnna.substr(0, 50) + "\n" + kBert + "\n");
  const ProvisioningReport report = import(sources);
  ASSERT_EQ(report.errors.size(), 2u);
  EXPECT_THAT(report.errors[0], HasSubstr("partition: authorized_keys:1: the key"));
  EXPECT_THAT(report.errors[1], HasSubstr("posthouse.toml:2:1: error: unknown key `bnd` in [[listener]]"));
  EXPECT_EQ(own(kConfiguration), kDefault + "\n" + interface);
  EXPECT_EQ(own(kLocalKeys), kBert + "\n");
  // If the fault is in [system] itself, nothing of the file can be used.
  put(volumes_ / "partition/posthouse.toml", kValid + interface + "gateway = \"192.0.3.1\"\n");
  put(volumes_ / "partition/force", "");
  EXPECT_THAT(import(sources).to_string(), HasSubstr("the configuration stays"));
  EXPECT_EQ(own(kConfiguration), kDefault + "\n" + interface);
  fs::remove(root_.path() + std::string(kProvisioned));
  EXPECT_THAT(import(sources).to_string(), HasSubstr("is outside of the networks"));
  EXPECT_EQ(own(kConfiguration), kDefault);
}

TEST_F(Provisioning, erases_a_private_key_after_its_import) {
  const io::TemporaryDirectory authority;
  ASSERT_TRUE(io::pki_init(authority.path()));
  ASSERT_TRUE(io::pki_issue(authority.path(), {.name = "gw-17", .dns = {}, .ip = {}}));
  const std::vector<SettingsSource> sources = {source("partition")};
  fs::copy(authority / "ca.crt", volumes_ / "partition/ca.crt");
  fs::copy(authority / "gw-17.crt", volumes_ / "partition/node.crt");
  // A key of another certificate is refused, and stays at its source.
  fs::copy(authority / "ca.key", volumes_ / "partition/node.key");
  EXPECT_THAT(import(sources).to_string(), HasSubstr("certificates are not imported: tls."));
  EXPECT_TRUE(fs::exists(volumes_ / "partition/node.key"));
  EXPECT_FALSE(fs::exists(root_ / "etc/posthouse/tls/node.crt"));

  fs::copy(authority / "gw-17.key", volumes_ / "partition/node.key", fs::copy_options::overwrite_existing);
  const std::string secret = io::read_file(authority / "gw-17.key");
  put(volumes_ / "partition/force", "");
  // The bytes are overwritten in place: another name of the file shows them.
  fs::create_hard_link(volumes_ / "partition/node.key", volumes_ / "same-bytes");
  EXPECT_THAT(import(sources).errors, IsEmpty());
  EXPECT_EQ(own("/etc/posthouse/tls/node.key"), secret);
  EXPECT_FALSE(fs::exists(volumes_ / "partition/node.key"));
  EXPECT_EQ(io::read_file(volumes_ / "same-bytes"), std::string(secret.size(), '\0'));
  EXPECT_EQ(std::distance(fs::directory_iterator(root_ / "etc/posthouse"), {}), 2);  // no copy of the check remains
}

TEST_F(Provisioning, accepts_credentials_and_the_keys_of_a_cloud_config) {
  const io::TemporaryDirectory credentials;
  put(credentials / "posthouse.toml", kValid);
  put(credentials / "posthouse.authorized_keys", kAnna);
  put(credentials / "posthouse.wan.network", "[Match]\nName=wan\n");
  put(volumes_ / "cidata/meta-data", "instance-id: 1\n");
  put(volumes_ / "cidata/user-data",
      "#cloud-config\nhostname: vm\nssh_authorized_keys:\n  - \"" + kBert + "\"\nusers:\n  - default\n");
  const ProvisioningReport report = import({{"credentials", credentials.path(), "posthouse."}, source("cidata")});
  EXPECT_THAT(report.errors, IsEmpty());
  EXPECT_EQ(own(kLocalKeys), kAnna + "\n" + kBert + "\n");
  EXPECT_EQ(own(kConfiguration), kValid);
  EXPECT_TRUE(fs::exists(root_ / "var/lib/posthouse-system/network/wan.network"));
}

/// A machine that was configured over SSH after its first start. The parameter: that start was of release 0.2.0.
class LaterImport : public Provisioning, public testing::WithParamInterface<bool> {
 protected:
  LaterImport() {
    put(partition_.file("posthouse.toml"), "# factory\n" + kValid);
    put(partition_.file("authorized_keys"), kAnna);
    put(partition_.file("lan.network"), "[Match]\nName=lan\n");
    import({partition_});
    if (GetParam()) fs::remove(root_.path() + std::string(kImportRecord));
    put(root_.path() + std::string(kConfiguration), changed_);
  }
  ProvisioningReport request() { return provision(root_.path(), {stick_, partition_}, {.requested = true}); }

  const SettingsSource stick_ = source("stick"), partition_ = source("partition");
  const std::string changed_ =
      kValid + "[broker.jwt]\naudience = 'mqtt'\nsecret_file = '" + root_ / "etc/posthouse/jwt/secret'\n";
};
INSTANTIATE_TEST_SUITE_P(Releases, LaterImport, testing::Bool());

TEST_P(LaterImport, adds_only_the_files_of_a_stick) {
  put(stick_.file("authorized_keys"), kBert);
  put(stick_.file("wan.network"), "[Match]\nName=wan\n");
  put(stick_.file("secret"), "s3");
  EXPECT_THAT(request().imported,
              ElementsAre("authorized_keys from stick", "wan.network from stick", "secret from stick"));
  EXPECT_EQ(own(kConfiguration), changed_);
  EXPECT_EQ(own(kLocalKeys), kAnna + "\n" + kBert + "\n");
  EXPECT_EQ(own("/etc/posthouse/jwt/secret"), "s3");
  EXPECT_EQ(request().to_string(), "");
  EXPECT_TRUE(fs::exists(root_ / "var/lib/posthouse-system/network/lan.network"));
  put(stick_.file("lan.network"), "");
  request();
  EXPECT_FALSE(fs::exists(root_ / "var/lib/posthouse-system/network/lan.network"));
}

TEST_P(LaterImport, follows_an_edit_of_the_keys_on_the_partition) {
  import({partition_});
  put(partition_.file("authorized_keys"), kBert);
  put(partition_.file("force"), "");
  EXPECT_THAT(import({partition_}).imported, ElementsAre("authorized_keys from partition"));
  EXPECT_EQ(own(kLocalKeys), kBert + "\n");
  EXPECT_EQ(own(kConfiguration), changed_);
}

TEST_P(LaterImport, skips_the_first_configuration_on_a_stick_that_is_used_again) {
  put(root_ / "etc/posthouse/revisions/1.toml", "# first\n" + kValid);
  put(stick_.file("posthouse.toml"), "# first\r\n" + kValid);
  put(stick_.file("authorized_keys"), kBert);
  EXPECT_THAT(request().imported, ElementsAre("authorized_keys from stick"));
}

TEST_P(LaterImport, tries_a_configuration_again_when_its_missing_file_arrives) {
  put(stick_.file("posthouse.toml"),
      kValid + "[broker.jwt]\naudience = 'mqtt'\nsecret_file = '" + root_ / "etc/posthouse/key'\n");
  EXPECT_THAT(request().errors, ElementsAre(HasSubstr("key: No such file")));
  EXPECT_EQ(own(kConfiguration), changed_);
  put(stick_.file("key"), "s3");
  EXPECT_THAT(request().imported, ElementsAre("key from stick", "posthouse.toml from stick"));
}

TEST_P(LaterImport, takes_an_edit_that_returns_to_an_earlier_text) {
  import({partition_});
  for (SettingsSource edited : {partition_, stick_}) {
    edited.serial = "1A2B-3C4D";
    for (const char* comment : {"# second\n", "# factory\n", "# second\n"}) {
      put(edited.file("posthouse.toml"), comment + kValid);
      provision(root_.path(), {edited}, {.requested = true});
      EXPECT_EQ(own(kConfiguration), comment + kValid) << edited.name;
    }
  }
}

TEST_P(LaterImport, leaves_the_keys_of_a_source_that_is_not_due) {
  SettingsSource first = source("credentials"), second = source("cidata");
  put(first.file("user-data"), "#cloud-config\nssh_authorized_keys: [" + kBert + "]");
  put(second.file("user-data"), "#cloud-config\nssh_authorized_keys: [" + kAnna + "]");
  provision(root_.path(), {first, second}, {.requested = true});
  second.instance = InstanceChange::edited;
  EXPECT_EQ(import({first, second}).to_string(), "");
  EXPECT_THAT(own(kLocalKeys), testing::AllOf(HasSubstr(kAnna), HasSubstr(kBert)));
}

TEST(HostKeys, are_created_once) {
  const io::TemporaryDirectory directory;
  io::write_file(directory / "new", "left over by a power cut");
  ASSERT_TRUE(create_host_keys(directory.path()));
  const std::string key = io::read_file(directory / "ssh_host_ed25519_key");
  EXPECT_THAT(key, HasSubstr("OPENSSH PRIVATE KEY"));
  EXPECT_THAT(io::read_file(directory / "ssh_host_ecdsa_key.pub"), HasSubstr("ecdsa-sha2-nistp256 "));
  ASSERT_TRUE(create_host_keys(directory.path()));
  EXPECT_EQ(io::read_file(directory / "ssh_host_ed25519_key"), key);
  EXPECT_FALSE(fs::exists(directory / "new"));
}

}  // namespace
}  // namespace ph::host
