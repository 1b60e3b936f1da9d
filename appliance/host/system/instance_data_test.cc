// The keys of cloud-init's files that become administrators.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "host/system/hypervisor.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

class CloudKeys : public testing::Test {
 protected:
  /// Writes a file with a public key in place of each "KEY".
  void write(const std::string& name, std::string text) {
    for (size_t at = text.find("KEY"); at != text.npos; at = text.find("KEY")) text.replace(at, 3, key_);
    io::write_file(volume_ / name, text);
  }
  std::string keys_of(const std::string& document, const std::string& head = "#cloud-config\n") {
    write("user-data", head + document);
    const SettingsSource source{.name = "cidata", .directory = volume_.path(), .hypervisor = true};
    report_ = {};
    import_instance(volume_.path(), {&source}, report_);
    std::string keys;
    for (const InstanceKeys& file : instance_keys(source))
      for (const std::string& line : file.lines) keys += line + "\n";
    return keys;
  }

  const std::string key_ = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";
  io::TemporaryDirectory volume_;
  ProvisioningReport report_;
};

TEST_F(CloudKeys, are_found_in_each_form_of_yaml) {
  for (const char* text :
       {"ssh_authorized_keys: [KEY a]", "ssh_authorized_keys: KEY a # comment", R"({"ssh_authorized_keys": ["KEY a"]})",
        "ssh_authorized_keys:\n- >\n  KEY\n  a\n", "user: {name: ops, ssh_authorized_keys: [KEY a]}",
        "users: [default, {name: ops, shell: /bin/bash, inactive: false, ssh-authorized-keys: [KEY a]}]",
        "users: {ops: {gecos: &k KEY a, ssh_authorized_keys: [*k]}}"}) {
    EXPECT_EQ(keys_of(text), key_ + " a\n") << text;
    EXPECT_THAT(report_.errors, testing::IsEmpty()) << text;
  }
  EXPECT_EQ(keys_of("ssh_authorized_keys: [KEY]", "\n#Cloud-Config \r\n"), key_ + "\n");
}

TEST_F(CloudKeys, of_a_limited_user_are_refused_with_the_option) {
  for (const std::string option :
       {"shell: /usr/sbin/nologin", "shell: /bin/false", "shell: /usr/bin/git-shell", "sudo: false", "sudo: null",
        "sudo: 'ALL=(ALL) /bin/ls'", "sudo: 'ALL=(www) ALL'", "doas: [permit x cmd ls]", "expiredate: 2020-01-01",
        "inactive: '5'", "ssh_redirect_user: true"}) {
    EXPECT_EQ(keys_of("users: [{ssh_authorized_keys: [KEY], name: x, " + option + "}]"), "") << option;
    EXPECT_THAT(report_.errors,
                testing::ElementsAre("cidata: user-data:2:10: the keys of user `x` are not imported: `" +
                                     option.substr(0, option.find(':')) + "` limits this user"));
  }
}

TEST_F(CloudKeys, of_a_plain_user_are_refused_beside_an_administrator) {
  for (const std::string right :
       {"groups: 'adm, sudo'", "groups: [wheel]", "sudo: ['ALL=(ALL) NOPASSWD: ALL']", "doas: [permit nopass b]"}) {
    EXPECT_EQ(
        keys_of("users: [{name: a, ssh_authorized_keys: KEY a}, {name: b, ssh_authorized_keys: KEY b, " + right + "}]"),
        key_ + " b\n");
    EXPECT_THAT(report_.errors, testing::ElementsAre(testing::HasSubstr("user `a` are not imported")));
  }
}

TEST_F(CloudKeys, in_other_places_are_never_imported_and_never_dropped_silently) {
  for (const char* text :
       {"write_files:\n- content: |\n    ssh_authorized_keys:\n    - KEY\n", "runcmd:\n- KEY",
        "ssh_authorized_keys: [restrict KEY]", "ssh_authorized_keys: [KEY",
        "users: {name: a, ssh_authorized_keys: [KEY]}", "user: {shell: /sbin/nologin}\nssh_authorized_keys: [KEY]"}) {
    EXPECT_EQ(keys_of(text), "") << text;
    EXPECT_THAT(report_.errors, testing::ElementsAre(testing::StartsWith("cidata: user-data:"))) << text;
  }
  write("vendor-data", "#cloud-config\nssh_authorized_keys: [KEY]");
  EXPECT_EQ(keys_of(""), "");
  EXPECT_THAT(report_.errors, testing::ElementsAre(testing::HasSubstr("vendor-data")));
}

TEST_F(CloudKeys, of_the_meta_data_can_be_forbidden) {
  write("meta-data", "public-keys: [KEY]");
  EXPECT_EQ(keys_of(""), key_ + "\n");
  EXPECT_EQ(keys_of("allow_public_ssh_keys: false"), "");
}

}  // namespace
}  // namespace ph::host
