#include "host/update/health.h"

#include "host/update/boot_files.h"
#include "host/update/interfaces.h"
#include "support/test_machine.h"

namespace ph::update {
namespace {

constexpr GateTimes kQuick{.steady = 5ms, .limit = 60ms, .pause = 1ms};
/// For checks that succeed: a busy machine may need longer than kQuick.limit for one round.
constexpr GateTimes kPatient{.steady = 5ms, .limit = 1min, .pause = 1ms};

/// Version 1.1.0 is installed in the other slot and was started by the loader.
class HealthGate : public TestMachine {
 protected:
  void SetUp() override {
    TestMachine::SetUp();
    const Slots before = slots();
    const UpdateFile update;
    ASSERT_TRUE(name_partition(machine_.disk, before.other.root.number, uuid_of(update.root_hash.substr(0, 32)),
                               "posthouse_1.1.0"));
    ASSERT_TRUE(name_partition(machine_.disk, before.other.verity.number, uuid_of(update.root_hash.substr(32)),
                               "posthouse_1.1.0_verity"));
    io::write_file(machine_.boot + "/posthouse_1.1.0+2-1.efi", "kernel of 1.1.0");
    machine_.version = update.version;
    machine_.root_hash = update.root_hash;
  }

  bool is(VersionState state) { return Versions::load(machine_.state).is(machine_.root_hash, state); }

  std::vector<Check> good_{{"works", [] { return Result<>(); }}};
  std::vector<Check> bad_{{"works", [] { return Result<>(); }},
                          {"daemon", [] { return Result<>(fail("x.down", "down")); }}};
};

TEST_F(HealthGate, keeps_a_version_that_works) {
  const auto health = run_health_gate(machine_, good_, kPatient);
  ASSERT_TRUE(health);
  EXPECT_EQ(health->verdict, Verdict::good);
  EXPECT_TRUE(is(VersionState::good));
  EXPECT_EQ(boot_names(), (std::vector<std::string>{"posthouse_1.0.0.efi", "posthouse_1.1.0.efi"}));
}

TEST_F(HealthGate, returns_to_the_other_version_if_a_check_fails) {
  const auto health = run_health_gate(machine_, bad_, kQuick);
  ASSERT_TRUE(health);
  EXPECT_EQ(health->verdict, Verdict::start_other);
  EXPECT_NE(health->text.find("daemon: x.down"), std::string::npos) << health->text;
  EXPECT_EQ(health->other, "1.0.0");
  EXPECT_TRUE(is(VersionState::failed));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.0.0");
}

TEST_F(HealthGate, returns_to_the_other_version_if_an_interface_is_lost) {
  std::string interfaces = R"("lost0": "ipv4")";
  for (const auto& present : present_interfaces()) interfaces += ", \"" + present.first + R"(": "present")";
  io::write_file(machine_.state + "/interfaces.json", R"({"version": "1.0.0", "interfaces": {)" + interfaces + "}}");
  record_interfaces(machine_);  // a shutdown before the end of the gate
  EXPECT_TRUE(network_check(machine_, "").run());
  const auto health = run_health_gate(machine_, {network_check(machine_, "1.0.0")}, kQuick);
  ASSERT_TRUE(health);
  EXPECT_TRUE(health->text.contains("lost0 worked before the update, and is missing")) << health->text;
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.0.0");
}

TEST_F(HealthGate, requires_an_uninterrupted_time) {
  int round = 0;
  const std::vector<Check> checks{{"flaps", [&] { return ++round % 2 == 1 ? Result<>(fail("x.down")) : Result<>(); }}};
  const auto health = run_health_gate(machine_, checks, {.steady = 1ms, .limit = 100ms, .pause = 4ms});
  ASSERT_TRUE(health);
  EXPECT_EQ(health->verdict, Verdict::start_other);
}

TEST_F(HealthGate, does_not_run_for_a_good_version) {
  ASSERT_TRUE(mark_good(machine_));
  io::write_file(machine_.boot + "/posthouse_1.1.0+1-2.efi", "kernel of 1.1.0");
  std::filesystem::remove(machine_.boot + "/posthouse_1.1.0.efi");
  const auto health = run_health_gate(machine_, bad_, kQuick);
  ASSERT_TRUE(health);
  EXPECT_EQ(health->verdict, Verdict::good);
  EXPECT_EQ(boot_names().back(), "posthouse_1.1.0.efi");  // a counter that remained would run out
}

TEST_F(HealthGate, leaves_a_machine_without_another_version_running) {
  std::filesystem::remove(machine_.boot + "/posthouse_1.0.0.efi");
  const auto health = run_health_gate(machine_, bad_, kQuick);
  ASSERT_FALSE(health);
  EXPECT_FALSE(is(VersionState::failed));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.1.0");
}

TEST_F(HealthGate, never_starts_a_version_below_the_data_level) {
  machine_.data_level = "1.1.0";
  EXPECT_FALSE(run_health_gate(machine_, bad_, kQuick));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.1.0");
}

TEST_F(HealthGate, does_not_count_power_cuts_as_failures) {
  for (unsigned start = 0; start < kUnfinishedStartsMax; ++start) {
    const std::vector<Check> cut{{"power", []() -> Result<> { throw std::runtime_error("power cut"); }}};
    EXPECT_THROW((void)run_health_gate(machine_, cut, kQuick), std::runtime_error);
    EXPECT_FALSE(is(VersionState::failed));
  }
  const auto health = run_health_gate(machine_, good_, kPatient);
  ASSERT_TRUE(health);
  EXPECT_EQ(health->verdict, Verdict::start_other);
  EXPECT_TRUE(is(VersionState::installed));
}

TEST_F(HealthGate, does_not_alternate_between_two_bad_versions) {
  set_state(VersionState::failed, Versions::load(machine_.state).records().front().root_hash);
  EXPECT_FALSE(run_health_gate(machine_, bad_, kQuick));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.1.0");
}

TEST(Listens, finds_only_listening_sockets) {
  const std::string table =
      "  sl  local_address rem_address   st tx_queue\n"
      "   0: 00000000:0016 00000000:0000 0A 00000000\n"
      "   1: 0100007F:075B 0100007F:C001 01 00000000\n";
  EXPECT_TRUE(listens(table, 22));
  EXPECT_FALSE(listens(table, 1883));
  EXPECT_FALSE(listens("", 22));
}

}  // namespace
}  // namespace ph::update
