#include "host/update/copy.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "base/saved_text.h"
#include "host/helper/command.h"
#include "host/update/bootable_disk.h"
#include "host/update/data_partition.h"

namespace ph::update {
namespace {

constexpr uint64_t kCopyPiece = 4ULL * 1024 * 1024;
constexpr uint64_t kCopySyncEvery = 64ULL * 1024 * 1024;
constexpr uint64_t kAlignment = 1024UL * 1024;

std::string first_line(const std::string& path) {
  std::string line;
  std::getline(std::ifstream(path), line);
  while (!line.empty() && line.back() == ' ') line.pop_back();
  return line;
}

bool is_same_file(const std::string& a, const std::string& b) {
  std::error_code error;
  return std::filesystem::equivalent(a, b, error);
}

/// Returns the partitions of the image: all but the one for data.
std::vector<Partition> partitions_of_image(const PartitionTable& table) {
  std::vector<Partition> out = table.partitions;
  std::erase_if(out, [](const Partition& p) { return p.label == kDataLabel || p.label == kEraseLabel; });
  return out;
}

/// Returns the input of sfdisk that makes the partitions. Without an id, sfdisk makes a new one.
std::string script_of(const std::vector<Partition>& partitions, const Machine& machine) {
  std::string script = "label: gpt\nunit: sectors\nsector-size: 512\n\n";
  for (const Partition& p : partitions) {
    const bool keeps_id = p.type == root_type(machine.architecture) || p.type == verity_type(machine.architecture);
    script +=
        "start=" + std::to_string(p.offset / 512) + ", size=" + std::to_string(p.bytes / 512) + ", type=" + p.type;
    if (keeps_id) script += ", uuid=" + p.uuid;
    script += ", name=\"" + p.label + "\"";
    if (!p.attributes.empty()) script += ", attrs=\"" + p.attributes + "\"";
    script += "\n";
  }
  return script;
}

Result<> copy_partition(const Region& from, const Region& to, uint64_t offset) {
  std::string buffer(kCopyPiece, '\0');
  for (uint64_t at = 0, unsynced = 0; at < from.bytes();) {
    const std::span<char> piece(buffer.data(), std::min(kCopyPiece, from.bytes() - at));
    PH_TRY(from.read(at, piece));
    PH_TRY(to.write(offset + at, piece));
    at += piece.size();
    unsynced += piece.size();
    if (unsynced < kCopySyncEvery) continue;
    PH_TRY(to.sync());
    unsynced = 0;
  }
  return to.sync();
}

}  // namespace

Result<std::string> content_of(const std::string& disk) {
  PH_ASSIGN(const std::string output, host::run_checked({"wipefs", "--noheadings", "--output", "TYPE", disk}));
  std::string content;
  std::string_view rest = output;
  while (!rest.empty()) {
    const std::string_view line = take_line(rest);
    if (line.empty() || content.find(line) != std::string::npos) continue;
    content += (content.empty() ? "" : ", ") + std::string(line);
  }
  return content;
}

Result<std::vector<DiskInfo>> list_disks(const Machine& machine) {
  std::vector<DiskInfo> out;
  std::error_code error;
  for (std::filesystem::directory_iterator at("/sys/block", error), end; !error && at != end; at.increment(error)) {
    const std::string name = at->path().filename().string(), path = at->path().string();
    if (!std::filesystem::exists(path + "/device", error) || "/dev/" + name == machine.disk) continue;
    const uint64_t sectors = std::strtoull(first_line(path + "/size").c_str(), nullptr, 10);
    if (sectors == 0 || first_line(path + "/ro") != "0") continue;
    const auto content = content_of("/dev/" + name);
    out.push_back({name, sectors * 512, first_line(path + "/device/model"), content ? *content : "unreadable data"});
  }
  std::sort(out.begin(), out.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
  return out;
}

Result<std::string> find_disk(const std::string& name) {
  const std::string base = name.starts_with("/dev/") ? name.substr(5) : name;
  std::error_code error;
  if (base.empty() || base.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789") != std::string::npos ||
      !std::filesystem::exists("/sys/block/" + base + "/device", error))
    return fail(copy_errors::no_disk, "no disk named " + name + "; `posthouse image disks` lists them");
  return "/dev/" + base;
}

Result<> copy_system(const Machine& machine, const std::string& disk, const CopyOptions& options,
                     const Report& report) {
  if (is_same_file(disk, machine.disk)) return fail(disk_errors::in_use, disk + " holds the running system");
  PH_TRY(check_sector_size(disk));
  PH_ASSIGN(const std::string content, content_of(disk));
  if (!content.empty() && !options.overwrite)
    return fail(copy_errors::has_data, disk + " contains " + content + "; --yes overwrites the disk");
  PH_ASSIGN(const auto table, read_partitions(machine.disk));
  PH_ASSIGN(const Slots slots, find_slots(table, machine));
  std::vector<Partition> partitions = partitions_of_image(table);
  uint64_t end = 0;
  for (const Partition& p : partitions) end = std::max(end, p.offset + p.bytes);
  const auto own_data = std::ranges::find(table.partitions, kDataLabel, &Partition::label);
  if (own_data == table.partitions.end()) return fail(disk_errors::bad_table, machine.disk + " has no data partition");
  Partition data = *own_data;
  data.offset = (end + kAlignment - 1) / kAlignment * kAlignment;
  const uint64_t needed = data.offset + std::max(kDataBytesMin, data_bytes_needed(options.data.directory)) + kAlignment;
  {
    PH_ASSIGN(const Region target, Region::of_disk(disk));
    if (target.bytes() < needed)
      return fail(copy_errors::too_small, disk + " has " + std::to_string(target.bytes() >> 20) +
                                              " MiB; the system with its data needs " + std::to_string(needed >> 20) +
                                              " MiB");
    data.bytes = (target.bytes() / kAlignment - 1) * kAlignment - data.offset;  // the last MiB has the backup table
    // Without a table, an interrupted copy cannot start, and the machine still starts from the old disk.
    PH_TRY(clear_disk(target, machine.disk, table));
    for (const Partition& p : partitions) {
      if (slots.other.version().empty() &&
          (p.number == slots.other.root.number || p.number == slots.other.verity.number))
        continue;
      report("copying " + p.label);
      PH_ASSIGN(const Region source, Region::to_read(machine.disk, p));
      PH_TRY(copy_partition(source, target, p.offset));
    }
  }
  report("stopping the node, and copying " + data.label);
  PH_TRY(options.stop_writers());
  PH_ASSIGN(const Region source, Region::to_read(machine.disk, *own_data));
  PH_TRY(copy_data(options.data, source, disk, data));
  partitions.push_back(data);
  auto made = host::run_checked({"sfdisk", "--quiet", "--lock", "--wipe", "never", "--wipe-partitions", "never", disk},
                                {.input = script_of(partitions, machine), .timeout = 60s});
  if (!made) return std::unexpected(made.error());
  return {};
}

}  // namespace ph::update
