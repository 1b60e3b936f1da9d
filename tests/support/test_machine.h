// A machine for this room's tests: a disk image with the partitions of the appliance, a boot directory and keys.
// Version 1.0.0 runs from the first slot. Updates are made by the same tool as those of a release.
#pragma once

#include <gtest/gtest.h>

#include <cstring>
#include <filesystem>
#include <map>
#include <memory>
#include <random>
#include <string>

#include "host/helper/command.h"
#include "host/update/install.h"
#include "host/update/versions.h"
#include "support/test_files.h"

namespace ph::update {

inline constexpr uint64_t kTestRootBytes = 5ULL << 20, kTestVerityBytes = 1ULL << 20;
inline constexpr uint64_t kTestNewBytes = 200'000;  // in the root of an update that is `like_running`
/// Its download: also the whole kernel image, the header, and the blocks at the edges of each change.
inline constexpr uint64_t kTestSmallMax = kTestNewBytes + 1'200'000 + 100'000;

/// Returns what make() returned for the same key before: the tests share bytes that are slow to make.
template <class Make>
const std::string& once(const std::string& key, Make make) {
  static std::map<std::string, std::string> made;
  const auto [at, fresh] = made.try_emplace(key);
  if (fresh) at->second = make();
  return at->second;
}

/// Returns `count` bytes that depend on `seed` only.
inline const std::string& noise(size_t count, unsigned seed) {
  return once(std::to_string(count) + "/" + std::to_string(seed), [&] {
    std::mt19937_64 random(seed);
    std::string out(count, '\0');
    for (size_t at = 0; at < count; at += sizeof(uint64_t)) {
      const uint64_t value = random();
      std::memcpy(out.data() + at, &value, std::min(sizeof(value), count - at));
    }
    return out;
  });
}

/// Returns the folder of the sources, above the folder of the test program.
inline std::string source_folder() {
  std::filesystem::path at = std::filesystem::canonical("/proc/self/exe");
  while (at != at.root_path() && !std::filesystem::exists(at / "tools/image_update.py")) at = at.parent_path();
  return at.string();
}

inline void must_run(const std::vector<std::string>& arguments, std::string_view input = {}) {
  const auto done = host::run_checked(arguments, {.input = input, .timeout = 60s});
  ASSERT_TRUE(done) << arguments.front() << ": " << done.error().to_string();
}

struct UpdateFile {
  std::string version = "1.1.0";
  std::string root_hash = std::string(32, 'c') + std::string(32, 'd');
  std::string architecture = "x86-64";
  std::string readable_from = "1.0.0";
  std::string key = "first";
  unsigned seed = 7;
  bool like_running = false;  // most bytes are those of the running version, at other offsets
};

class TestMachine : public ::testing::Test {
 protected:
  /// Makes the keys and the disk once; each test gets a copy.
  static void SetUpTestSuite() {
    factory_ = std::make_unique<io::TemporaryDirectory>();
    for (const char* folder : {"boot", "state", "keys", "secret"})
      std::filesystem::create_directory(*factory_ / folder);
    for (const char* key : {"first", "second", "foreign"}) make_key(key);
    make_disk(*factory_ / "disk");
  }
  static void TearDownTestSuite() { factory_.reset(); }

  void SetUp() override {
    std::filesystem::copy(factory_->path(), files_.path(), std::filesystem::copy_options::recursive);
    const std::string hash = std::string(32, 'a') + std::string(32, 'b');
    machine_ = {"1.0.0", "x86-64", hash, files_ / "disk", files_ / "boot", files_ / "state", files_ / "keys"};
    io::write_file(files_ / "boot/posthouse_1.0.0.efi", "kernel of 1.0.0");
    set_state(VersionState::good);
  }

  static void make_key(const std::string& name) {
    const std::string key = *factory_ / "secret/" + name;
    must_run({"openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key});
    const std::string folder = name == "foreign" ? "secret/" : "keys/";
    must_run({"openssl", "ec", "-in", key, "-pubout", "-out", *factory_ / folder + name + ".pub"});
  }

  /// Makes an image file with 1.0.0 in the first slot, and the rest of the disk as it leaves the factory.
  static void make_disk(const std::string& path) {
    std::ofstream(path).close();
    std::filesystem::resize_file(path, 20ULL << 20);
    const std::string root(root_type("x86-64")), verity(verity_type("x86-64"));
    const auto line = [](int size, const std::string& type, const std::string& rest) {
      return "size=" + std::to_string(size) + "MiB, type=" + type + rest + "\n";
    };
    must_run({"sfdisk", "--quiet", path},
             "label: gpt\n" + line(2, std::string(kBootPartitionType), ", name=esp") +
                 line(5, root, ", name=posthouse_1.0.0, attrs=\"GUID:59,60\", uuid=" + uuid_of(std::string(32, 'a'))) +
                 line(1, verity, ", name=posthouse_1.0.0_verity, uuid=" + uuid_of(std::string(32, 'b'))) +
                 line(5, root, ", name=_empty") + line(1, verity, ", name=_empty") +
                 line(2, "linux", ", name=posthouse-data"));
    const auto table = read_partitions(path);
    ASSERT_TRUE(table) << table.error().to_string();
    for (const Partition& p : table->partitions) {
      const auto region = Region::of_partition(path, p);
      ASSERT_TRUE(region && region->write(0, noise(p.bytes, p.number)));
    }
  }

  /// Writes an update file and returns its path.
  std::string make_update(const UpdateFile& update = {}) {
    root_ = noise(2 << 20, update.seed) + std::string(2 << 20, '\0') + noise(100'000, update.seed + 1);
    root_.resize(kTestRootBytes);
    verity_ = noise(700'000, update.seed + 2);
    uki_ = noise(1'200'000, update.seed + 3);
    if (update.like_running) {
      const std::string& running = noise(kTestRootBytes, 2);
      root_ = running.substr(0, 500'000) + noise(kTestNewBytes / 2, update.seed) +
              running.substr(2'000'001, 2'000'000) + noise(kTestNewBytes / 2, update.seed + 1) +
              running.substr(500'003, 1'494'304);  // ends with a chunk
      root_.resize(kTestRootBytes);
      verity_ = noise(kTestVerityBytes, 3).substr(32);
    }
    io::write_file(files_ / "root.raw", root_);
    io::write_file(files_ / "verity.raw", verity_);
    io::write_file(files_ / "uki.efi", uki_);
    const std::string path = files_ / "posthouse_" + update.version + ".update";
    sign_parts(path, update);
    return path;
  }

  /// Writes an update file of root.raw, verity.raw and uki.efi.
  void sign_parts(const std::string& path, const UpdateFile& update) {
    must_run({source_folder() + "/tools/image_update.py", path, "--version", update.version, "--arch",
              update.architecture, "--root", files_ / "root.raw", "--verity", files_ / "verity.raw", "--uki",
              files_ / "uki.efi", "--root-hash", update.root_hash, "--readable-from", update.readable_from, "--key",
              files_ / "secret/" + update.key});
  }

  void set_state(VersionState state, const std::string& hash = {}) {
    Versions versions = Versions::load(machine_.state);
    versions.set("1.0.0", hash.empty() ? machine_.root_hash : hash, state);
    ASSERT_TRUE(versions.save());
  }

  Slots slots() {
    const auto table = read_partitions(machine_.disk);
    EXPECT_TRUE(table) << table.error().to_string();
    const auto found = find_slots(*table, machine_);
    EXPECT_TRUE(found) << found.error().to_string();
    return found ? *found : Slots{};
  }

  std::string content(const Partition& partition, uint64_t bytes) {
    std::string out(bytes, '\0');
    const auto region = Region::to_read(machine_.disk, partition);
    EXPECT_TRUE(region && region->read(0, out));
    return out;
  }

  std::vector<std::string> boot_names() {
    std::vector<std::string> names;
    for (const auto& entry : std::filesystem::directory_iterator(machine_.boot))
      names.push_back(entry.path().filename());
    std::sort(names.begin(), names.end());
    return names;
  }

  /// Expects the running version as it was installed: partitions, labels, ids and boot file.
  void expect_running_untouched() {
    const Slots found = slots();
    EXPECT_EQ(found.running.version(), "1.0.0");
    EXPECT_EQ(content(found.running.root, kTestRootBytes), noise(kTestRootBytes, 2));
    EXPECT_EQ(content(found.running.verity, kTestVerityBytes), noise(kTestVerityBytes, 3));
    EXPECT_EQ(io::read_file(machine_.boot + "/posthouse_1.0.0.efi"), "kernel of 1.0.0");
  }

  /// Expects the last update of make_update() in the other slot, ready to start.
  void expect_installed(const UpdateFile& update = {}) {
    const Slots found = slots();
    EXPECT_EQ(found.other.version(), update.version);
    EXPECT_EQ(found.other.root_hash(), update.root_hash);
    EXPECT_EQ(content(found.other.root, root_.size()), root_);
    EXPECT_EQ(content(found.other.verity, verity_.size()), verity_);
    EXPECT_EQ(io::read_file(machine_.boot + "/posthouse_" + update.version + "+3.efi"), uki_);
  }

  static inline std::unique_ptr<io::TemporaryDirectory> factory_;
  io::TemporaryDirectory files_;
  Machine machine_;
  std::string root_, verity_, uki_;
};

}  // namespace ph::update
