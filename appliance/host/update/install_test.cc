#include "host/update/install.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include "host/update/actions.h"
#include "host/update/boot_files.h"
#include "host/update/client.h"
#include "host/update/small_file.h"
#include "support/test_machine.h"
#include "support/update_server.h"

namespace ph::update {
namespace {

class Update : public TestMachine {
 protected:
  host::HelperAnswer send(const std::string& path, bool allow_downgrade = false) {
    host::HelperActions actions;
    const auto no_effects = [](const std::string&) { return host::HelperAnswer{}; };
    add_image_actions(actions, no_effects, [this] { return Result<OpenMachine>(OpenMachine{machine_, std::nullopt}); });
    return send_update(actions, path, {.rate = 0, .allow_downgrade = allow_downgrade, .reboot = false});
  }

  /// Returns the path of a small file from the running version, if that has this hash, to an update like it.
  std::string make_small_file(const std::string& hash) {
    const std::string older = files_ / "older.update", path = files_ / "small.update";
    io::write_file(files_ / "root.raw", noise(kTestRootBytes, 2));
    io::write_file(files_ / "verity.raw", noise(kTestVerityBytes, 3));
    io::write_file(files_ / "uki.efi", "kernel of 1.0.0");
    sign_parts(older, {.version = "1.0.0", .root_hash = hash});
    std::string bytes;
    EXPECT_TRUE(write_small_file(older, make_update({.like_running = true}), [&](ByteView piece) {
      bytes += piece;
      return Result<>();
    }));
    io::write_file(path, bytes);
    return path;
  }

  void damage_running_root() {
    ASSERT_TRUE(Region::of_partition(machine_.disk, slots().running.root)->write(3'000'000, std::string("x")));
  }

  /// Expects a refusal that changes neither slots nor boot files.
  void expect_refused(const std::string& path, ErrorCode code) {
    const std::string disk = io::read_file(machine_.disk);
    const auto names = boot_names();
    const host::HelperAnswer answer = send(path);
    EXPECT_NE(answer.exit, 0);
    EXPECT_EQ(answer.document.at("code").as_string(), code.name()) << answer.text;
    EXPECT_TRUE(io::read_file(machine_.disk) == disk);
    EXPECT_EQ(boot_names(), names);
  }
};

TEST_F(Update, installs_into_the_other_slot) {
  const host::HelperAnswer answer = send(make_update());
  ASSERT_EQ(answer.exit, 0) << answer.text;
  expect_installed();
  expect_running_untouched();
  EXPECT_TRUE(Versions::load(machine_.state).is(UpdateFile{}.root_hash, VersionState::installed));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.1.0");
}

TEST_F(Update, from_a_server_downloads_only_what_the_running_version_lacks) {
  UpdateServer server(io::read_file(make_update({.like_running = true})), SIZE_MAX, true);
  const host::HelperAnswer answer = send(server.address());
  ASSERT_EQ(answer.exit, 0) << answer.text;
  expect_installed();
  expect_running_untouched();
  EXPECT_LT(server.sent(), kTestSmallMax);
}

TEST_F(Update, from_a_server_without_ranges_is_whole) {
  UpdateServer server(io::read_file(make_update({.like_running = true})), 1UL << 30, false);
  EXPECT_EQ(send(server.address()).exit, 0);
  expect_installed();
}

TEST_F(Update, does_not_reuse_a_damaged_block) {
  damage_running_root();
  const host::HelperAnswer answer = send(make_update({.like_running = true}));
  expect_installed();
  EXPECT_LT(answer.document.at("transferred_bytes").to_number<uint64_t>(), kTestSmallMax);
}

TEST_F(Update, continues_with_the_whole_file_if_the_base_is_damaged_after_the_search) {
  UpdateServer server(io::read_file(make_update({.like_running = true})), SIZE_MAX, true, [this](size_t begin) {
    if (begin > 400'000) damage_running_root();
  });
  const host::HelperAnswer answer = send(server.address());
  ASSERT_EQ(answer.exit, 0) << answer.text;
  expect_installed();
  EXPECT_GT(server.sent(), 4'000'000U);
}

TEST_F(Update, from_a_small_file_continues_after_an_interruption) {
  const std::string path = make_small_file(machine_.root_hash), whole = io::read_file(path);
  EXPECT_LT(whole.size(), kTestSmallMax);
  io::write_file(path, std::string_view(whole).substr(0, 200'000));
  EXPECT_EQ(send(path).document.at("code").as_string(), file_errors::truncated.name());
  io::write_file(path, whole);
  EXPECT_LT(send(path).document.at("transferred_bytes").to_number<size_t>(), whole.size() - 100'000);
  expect_installed();
}

TEST_F(Update, from_a_small_file_needs_its_signature_and_its_intact_base) {
  expect_refused(make_small_file(std::string(64, 'e')), install_errors::other_base);
  const std::string path = make_small_file(machine_.root_hash);
  std::string bytes = io::read_file(path);
  io::write_file(files_ / "changed", bytes.replace(bytes.find("\"1.1.0\""), 7, "\"1.2.0\""));
  expect_refused(files_ / "changed", file_errors::bad_signature);
  damage_running_root();
  EXPECT_TRUE(send(path).text.ends_with("send the whole update"));
  EXPECT_EQ(slots().other.version(), "");
}

TEST_F(Update, a_small_file_leads_only_to_a_newer_version) {
  const std::string older = make_update(), newer = make_update({.version = "1.2.0"});
  const auto discard = [](ByteView) { return Result<>(); };
  EXPECT_EQ(write_small_file(newer, older, discard).error().code, install_errors::older);
  EXPECT_EQ(write_small_file(older, older, discard).error().code, install_errors::older);
}

TEST_F(Update, accepts_the_second_key) {
  EXPECT_EQ(send(make_update({.key = "second"})).exit, 0);
  expect_installed();
}

TEST_F(Update, refuses_what_does_not_fit) {
  expect_refused(make_update({.key = "foreign"}), file_errors::bad_signature);
  expect_refused(make_update({.architecture = "arm64"}), install_errors::wrong_architecture);
  expect_refused(make_update({.version = "0.9.0", .readable_from = "0.9.0"}), install_errors::older);
  expect_refused(make_update({.version = "1.0.0"}), install_errors::same_version);
  expect_refused(make_update({.version = "1.3.0", .readable_from = "1.2.0"}), install_errors::skips_version);
  set_state(VersionState::failed, UpdateFile{}.root_hash);
  expect_refused(make_update(), install_errors::failed_before);
  set_state(VersionState::installed);
  expect_refused(make_update({.root_hash = std::string(64, 'e')}), install_errors::not_blessed);
}

TEST_F(Update, of_an_encrypted_machine_needs_the_key_of_its_policy) {
  machine_.policy_key = "-----BEGIN PUBLIC KEY-----\nMIIB";
  EXPECT_NE(send(make_update()).text.find("--secure-boot"), std::string::npos);
  EXPECT_EQ(slots().other.version(), "");
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.0.0");
  machine_.policy_key = noise(1'200'000, UpdateFile{}.seed + 3).substr(700'000, 451);
  EXPECT_EQ(send(make_update()).exit, 0);
  expect_installed();
}

TEST_F(Update, refuses_a_changed_manifest) {
  const std::string path = make_update();
  std::string bytes = io::read_file(path);
  bytes.replace(bytes.find("\"1.1.0\""), 7, "\"1.2.0\"");
  io::write_file(path, bytes);
  expect_refused(path, file_errors::bad_signature);
}

TEST_F(Update, of_the_running_build_does_nothing) {
  const auto answer = send(make_update({.version = "1.0.0", .root_hash = machine_.root_hash}));
  EXPECT_EQ(answer.exit, 0);
  EXPECT_EQ(answer.text, "version 1.0.0 is running");
  EXPECT_EQ(slots().other.version(), "");
}

TEST_F(Update, with_a_damaged_chunk_leaves_the_slot_unbootable_and_can_be_repeated) {
  const std::string path = make_update();
  const std::string good = io::read_file(path);
  std::string bytes = good;
  bytes[bytes.size() - 1'500'000] ^= 1;
  io::write_file(path, bytes);
  const auto answer = send(path);
  EXPECT_EQ(answer.document.at("code").as_string(), install_errors::damaged.name()) << answer.text;
  expect_running_untouched();
  EXPECT_EQ(boot_names(), std::vector<std::string>{"posthouse_1.0.0.efi"});
  io::write_file(path, good);
  EXPECT_EQ(send(path).exit, 0);
  expect_installed();
}

TEST_F(Update, that_ends_early_continues_behind_the_last_chunk) {
  const std::string path = make_update();
  const std::string whole = io::read_file(path);
  io::write_file(path, std::string_view(whole).substr(0, 1'500'000));
  EXPECT_EQ(send(path).document.at("code").as_string(), file_errors::truncated.name());
  io::write_file(path, whole);
  std::ifstream file(path, std::ios::binary);
  const auto header = read_header([&](std::span<char> into) -> Result<size_t> {
    file.read(into.data(), static_cast<std::streamsize>(into.size()));
    return static_cast<size_t>(file.gcount());
  });
  ASSERT_TRUE(header);
  EXPECT_EQ(plan_update(machine_, *header, {})->resume_bytes, 1U << 20);
  EXPECT_EQ(send(path).exit, 0);
  expect_installed();
}

TEST_F(Update, that_is_killed_leaves_the_running_version_and_can_be_repeated) {
  const std::string path = make_update();
  const std::string whole = io::read_file(path);
  for (int round = 0; round < 12; ++round) {
    // The child reads the update from a pipe that delivers a part of it, and is killed in the middle of its work.
    int ends[2];
    ASSERT_EQ(::pipe(ends), 0);
    const pid_t child = ::fork();
    if (child == 0) {
      ::dup2(ends[0], STDIN_FILENO);
      ::close(ends[1]);
      send("-");
      ::_exit(0);
    }
    ::close(ends[0]);
    const size_t part = whole.size() / 12 * static_cast<size_t>(round);
    for (size_t at = 0; at < part;)
      at += static_cast<size_t>(std::max<ssize_t>(::write(ends[1], whole.data() + at, part - at), 0));
    ::kill(child, SIGKILL);
    int status = 0;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    ::close(ends[1]);
    EXPECT_TRUE(WIFSIGNALED(status));
    expect_running_untouched();
    EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "1.0.0");
  }
  EXPECT_EQ(send(path).exit, 0);
  expect_installed();
}

TEST_F(Update, replaces_the_version_before_the_running_one) {
  ASSERT_EQ(send(make_update()).exit, 0);
  const UpdateFile next{.version = "1.2.0", .root_hash = std::string(64, 'e'), .seed = 70};
  ASSERT_EQ(send(make_update(next)).exit, 0);
  expect_installed(next);
  EXPECT_EQ(boot_names(), (std::vector<std::string>{"posthouse_1.0.0.efi", "posthouse_1.2.0+3.efi"}));
}

TEST_F(Update, to_an_older_version_excludes_the_running_one_from_the_start) {
  const UpdateFile older{.version = "0.9.0", .readable_from = "0.9.0"};
  ASSERT_EQ(send(make_update(older), true).exit, 0);
  expect_installed(older);
  EXPECT_EQ(boot_names(), (std::vector<std::string>{"posthouse_0.9.0+3.efi", "posthouse_1.0.0+0.efi"}));
  EXPECT_EQ(next_version(*BootFiles(machine_.boot).list()), "0.9.0");
}

TEST_F(Update, is_exclusive) {
  const std::string path = make_update();
  const int other = ::open(machine_.state.c_str(), O_RDONLY);
  ASSERT_EQ(::flock(other, LOCK_EX), 0);
  expect_refused(path, install_errors::busy);
  ::close(other);
}

TEST_F(Update, every_truncation_and_bit_flip_of_a_header_is_refused) {
  const std::string path = make_update();
  std::string bytes = io::read_file(path).substr(0, 16'384);
  const auto parse = [](std::string_view from) {
    return read_header([from](std::span<char> into) mutable -> Result<size_t> {
      const size_t count = from.copy(into.data(), into.size());
      from.remove_prefix(count);
      return count;
    });
  };
  const auto whole = parse(bytes);
  ASSERT_TRUE(whole);
  const std::vector<std::string> keys = load_keys(machine_.keys);
  EXPECT_EQ(keys.size(), 2U);
  EXPECT_TRUE(verify_signature(*whole, keys));
  for (size_t size = 0; size < whole->bytes.size(); size += size < 1000 ? 7 : 211)
    EXPECT_FALSE(parse(std::string_view(bytes).substr(0, size)));
  for (size_t at = 0; at < whole->bytes.size(); at += at < 1000 ? 13 : 211) {
    bytes[at] ^= 4;
    const auto changed = parse(bytes);
    EXPECT_FALSE(changed && verify_signature(*changed, keys)) << at;
    bytes[at] ^= 4;
  }
}

}  // namespace
}  // namespace ph::update
