#include "host/system/hypervisor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "host/system/instance_data.h"
#include "host/system/machine.h"
#include "host/system/places.h"
#include "host/system/reset.h"
#include "io/tls/crypto.h"
#include "support/golden.h"
#include "support/test_files.h"

namespace ph::host {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

/// A machine below a directory, and a directory that stands for the volume of its hypervisor.
class Hypervisor : public testing::Test {
 protected:
  static constexpr std::string_view kListener = "[[listener]]\nbind = \"[::]:1883\"\ntls = false\n";

  Hypervisor() {
    for (const char* folder : {"etc/posthouse", "var/lib/posthouse-system", "usr/lib/posthouse/settings"})
      std::filesystem::create_directories(root_ / folder);
    io::write_file(root_.path() + std::string(kDefaultConfiguration), kListener);
  }
  void attach(const std::string& sample) {
    std::filesystem::copy(test::tests_folder() / "support/hypervisors" / sample, volume_.path(),
                          std::filesystem::copy_options::recursive);
  }
  void edit(const std::string& file, const std::string& from, const std::string& to) {
    std::string text = io::read_file(volume_ / file);
    io::write_file(volume_ / file, text.replace(text.find(from), from.size(), to));
  }
  ProvisioningReport start(bool always = false) {
    return provision(root_.path(), {{"volume", volume_.path(), "", {}, true}}, {.requested = always});
  }
  MachinePlan plan(const std::string& tables = "") {
    return plan_machine(std::string(kListener) + tables, read_local_state(root_.path()));
  }
  std::string planned(const std::string& tables = "") {
    std::string out;
    for (const SystemFile& file : plan(tables).files) out += file.text;
    return out;
  }

  io::TemporaryDirectory root_, volume_;
};

class HypervisorSample : public Hypervisor, public testing::WithParamInterface<const char*> {};

TEST_P(HypervisorSample, provides_name_key_and_network) {
  attach(GetParam());
  EXPECT_THAT(start().errors, IsEmpty());
  EXPECT_EQ(plan().hostname, "gw-17");
  for (const char* line : {"Address=192.0.2.10/24\n", "Gateway=192.0.2.1\n", "DNS=192.0.2.53\n", " sample\n"})
    EXPECT_THAT(planned(), HasSubstr(line));
  EXPECT_EQ(start().to_string(), "");
}

TEST_P(HypervisorSample, gives_the_same_result_as_windows_saves_it) {
  attach(GetParam());
  start();
  const std::string expected = planned();
  std::filesystem::remove_all(root_ / "var/lib/posthouse-system");
  std::filesystem::create_directories(root_ / "var/lib/posthouse-system");
  for (const auto& entry : std::filesystem::recursive_directory_iterator(volume_.path())) {
    if (!entry.is_regular_file()) continue;
    std::string saved = "\xEF\xBB\xBF";
    for (const char c : io::read_file(entry.path().string())) saved += c == '\n' ? "\r\n" : std::string(1, c);
    io::write_file(entry.path().string(), saved);
  }
  EXPECT_THAT(start().errors, IsEmpty());
  EXPECT_EQ(planned(), expected);
  EXPECT_EQ(plan().hostname, "gw-17");
}

TEST_P(HypervisorSample, leaves_dhcp_after_an_update_until_an_import) {
  io::write_file(root_.path() + std::string(kProvisioned), "");
  const std::string dhcp = planned();
  attach(GetParam());
  for (int starts = 0; starts < 3; ++starts) {
    EXPECT_EQ(start().to_string(), "");
    EXPECT_EQ(planned(), dhcp);
  }
  start(true);
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.10/24"));
}

INSTANTIATE_TEST_SUITE_P(Volumes, HypervisorSample,
                         testing::Values("proxmox", "proxmox_config_drive", "libvirt", "openstack"));

TEST_F(Hypervisor, changes_the_address_at_the_next_start_and_the_name_only_on_request) {
  attach("proxmox");
  start();
  edit("network-config", "192.0.2.10", "192.0.2.11");
  edit("user-data", "gw-17", "gw-18");
  EXPECT_EQ(start().to_string(), "imported network-config from volume\n");
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.11/24"));
  EXPECT_EQ(plan().hostname, "gw-17");
  start(true);
  EXPECT_EQ(plan().hostname, "gw-18");
}

TEST_F(Hypervisor, keeps_the_name_of_a_machine_that_an_earlier_release_has_provisioned) {
  io::write_file(root_.path() + std::string(kProvisioned), "");
  attach("proxmox");
  start();
  EXPECT_EQ(plan().hostname, "posthouse");
  edit("network-config", "192.0.2.10", "192.0.2.11");
  start();
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.11/24"));
  EXPECT_FALSE(std::filesystem::exists(root_.path() + std::string(kImportedNetworks)));
}

TEST_F(Hypervisor, leaves_dhcp_or_the_previous_network_with_an_invalid_file) {
  attach("proxmox");
  edit("network-config", "255.255.255.0", "255.255.255.O");
  EXPECT_THAT(start().errors, ElementsAre("volume: network-config is invalid, DHCP is used\n"
                                          "network-config:9:9: `255.255.255.O` is not a netmask of this address"));
  EXPECT_THAT(planned(), testing::AllOf(HasSubstr("DHCP=yes"), Not(HasSubstr("Address=1"))));
  EXPECT_EQ(start().to_string(), "");

  edit("network-config", "255.255.255.O", "255.255.255.0");
  EXPECT_THAT(start().errors, IsEmpty());
  const std::string valid = planned();
  for (const std::string& text : {std::string("config: ["), std::string(300'000, '#'), std::string("a\0b\0\0\0c", 7)}) {
    io::write_file(volume_ / "network-config", text);
    EXPECT_THAT(start().errors, ElementsAre(HasSubstr("network-config is invalid, the previous one is used\n")));
    EXPECT_EQ(planned(), valid);
  }
}

TEST_F(Hypervisor, keeps_the_network_without_the_volume_and_removes_it_with_its_file) {
  attach("libvirt");
  start();
  EXPECT_EQ(provision(root_.path(), {}).to_string(), "");
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.10/24"));
  std::filesystem::remove(volume_ / "network-config");
  EXPECT_EQ(start().to_string(), "imported the removal of the network from volume\n");
  EXPECT_THAT(planned(), Not(HasSubstr("192.0.2.10")));
}

TEST_F(Hypervisor, has_less_precedence_than_the_configuration) {
  attach("proxmox");
  start();
  EXPECT_EQ(plan("[system]\nhostname = \"own.example\"\n").hostname, "own.example");
  EXPECT_EQ(plan("[node]\nname = \"own\"\n").hostname, "own");
  EXPECT_THAT(planned("[[system.interface]]\nname = \"ens18\"\n"), Not(HasSubstr("192.0.2.10")));
  // An invalid configuration leaves the machine at its address.
  EXPECT_THAT(planned("wrong = 1\n"), HasSubstr("Address=192.0.2.10/24"));
  EXPECT_EQ(plan("wrong = 1\n").hostname, "gw-17");
}

TEST_F(Hypervisor, is_not_a_stick) {
  attach("proxmox");
  provision(root_.path(), {{"stick", volume_.path(), ""}});
  EXPECT_EQ(plan().hostname, "posthouse");
  EXPECT_THAT(planned(), Not(HasSubstr("192.0.2.10")));
}

TEST_F(Hypervisor, loses_its_settings_with_a_reset_of_the_configuration) {
  attach("proxmox");
  start();
  ASSERT_TRUE(request_reset(root_.path(), Reset::config));
  std::vector<std::string> errors;
  ASSERT_TRUE(perform_reset(root_.path(), errors));
  EXPECT_EQ(default_hostname(root_.path()), "posthouse");
  EXPECT_THAT(stored_guest_network(root_.path()).devices, IsEmpty());
}

TEST_F(Hypervisor, reports_unsupported_user_data_without_its_values) {
  attach("libvirt");
  io::write_file(volume_ / "user-data", "#cloud-config\npassword: secret\nhostname: gw_17\n");
  EXPECT_THAT(start().errors, ElementsAre("volume: user-data:3:1: `gw_17` is no host name",
                                          "volume: user-data:2:1: unsupported key `password`"));
  EXPECT_EQ(plan().hostname, "gw-17");  // of meta-data
  EXPECT_THAT(read_user_data("#!/bin/sh\n").faults, ElementsAre(HasSubstr("unsupported format")));
}

TEST_F(Hypervisor, leaves_the_name_with_preserve_hostname) {
  attach("libvirt");
  io::write_file(volume_ / "user-data", "#cloud-config\npreserve_hostname: true\n");
  EXPECT_THAT(start().errors, IsEmpty());
  EXPECT_EQ(plan().hostname, "posthouse");
}

TEST_F(Hypervisor, keeps_the_network_if_the_meta_data_is_damaged) {
  attach("proxmox_config_drive");
  start();
  edit("openstack/latest/meta_data.json", "/content/0000", "/content/../x");
  EXPECT_THAT(start().errors, ElementsAre(HasSubstr("content_path: `/content/../x` is not /content/NUMBER")));
  io::write_file(volume_ / "openstack/latest/meta_data.json", "{\n  \"uuid\" 1}");
  EXPECT_THAT(start().errors, ElementsAre(HasSubstr("meta_data.json:2:10: invalid JSON")));
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.10/24"));
}

TEST_F(Hypervisor, orders_cards_by_bus_address) {
  std::filesystem::create_directories(root_ / "sys/class/net");
  for (const auto& [bus, name] : {std::pair("pci0000:00/0000:00:12.0", "ens18"), std::pair("virtual", "bond0"),
                                  std::pair("pci0000:00/0000:00:03.0", "ens3")}) {
    const std::string folder = root_ / ("sys/devices/" + std::string(bus) + "/net/" + name);
    std::filesystem::create_directories(folder);
    io::write_file(folder + "/type", "1\n");
    if (std::string_view(bus) != "virtual") std::filesystem::create_directory_symlink("../..", folder + "/device");
    std::filesystem::create_directory_symlink(folder, root_ / ("sys/class/net/" + std::string(name)));
  }
  EXPECT_THAT(ethernet_cards(root_.path()), ElementsAre("ens3", "ens18"));
}

TEST_F(Hypervisor, is_expected_unless_the_previous_start_had_no_volume) {
  EXPECT_TRUE(expects_hypervisor_volume(root_.path()));
  ASSERT_TRUE(record_hypervisor_volume(root_.path(), false));
  EXPECT_FALSE(expects_hypervisor_volume(root_.path()));
  ASSERT_TRUE(record_hypervisor_volume(root_.path(), true));
  EXPECT_TRUE(expects_hypervisor_volume(root_.path()));
}

TEST_F(Hypervisor, leaves_dhcp_if_the_first_start_after_an_update_misses_the_volume) {
  io::write_file(root_.path() + std::string(kProvisioned), "");
  start();
  ASSERT_TRUE(record_hypervisor_volume(root_.path(), false));
  attach("proxmox");
  start();
  start();
  EXPECT_THAT(planned(), Not(HasSubstr("192.0.2.10")));
}

TEST_F(Hypervisor, keeps_and_follows_the_address_that_release_0_2_0_has_set) {
  attach("proxmox");
  start();
  for (const std::string address : {"192.0.2.10", "192.0.2.11"}) {
    ASSERT_TRUE(std::filesystem::remove(root_.path() + std::string(kHypervisorState) + "/baseline"));
    edit("network-config", "192.0.2.10", address);
    start();
    EXPECT_THAT(planned(), HasSubstr("Address=" + address));
  }
}

TEST_F(Hypervisor, follows_a_volume_that_a_new_machine_gets_later) {
  start();
  attach("proxmox");
  start();
  EXPECT_THAT(planned(), HasSubstr("Address=192.0.2.10/24"));
}

TEST_F(Hypervisor, does_not_repeat_a_forced_import_of_release_0_1_0) {
  const auto digest = [](const std::string& text) {
    return to_hex(io::MbedCrypto().digest(port::Hash::sha256, text)) + "\n";
  };
  const std::string saved = "\xEF\xBB\xBF" + std::string(kListener);
  io::write_file(volume_ / "force", "");
  io::write_file(volume_ / "posthouse.toml", saved);
  io::write_file(root_.path() + std::string(kProvisioned),
                 digest("force\n" + digest("") + "posthouse.toml\n" + digest(saved)));
  EXPECT_EQ(start().to_string(), "");
}

}  // namespace
}  // namespace ph::host
