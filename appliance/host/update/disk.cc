#include "host/update/disk.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <boost/json.hpp>
#include <cctype>
#include <cerrno>

#include "base/ascii.h"
#include "codec/json/read.h"
#include "host/helper/command.h"

namespace ph::update {
namespace {

namespace json = boost::json;

/// Returns the number at the end of a partition's device name.
unsigned number_of_node(const std::string& node) {
  const size_t end = node.find_last_not_of("0123456789");
  const std::string digits = node.substr(end == std::string::npos ? 0 : end + 1);
  return digits.empty() || digits.size() > 3 ? 0 : static_cast<unsigned>(std::stoul(digits));
}

Result<bool> is_device(const std::string& path) {
  struct stat status;
  if (::stat(path.c_str(), &status) != 0) return fail_errno(disk_errors::failed, path, errno);
  return S_ISBLK(status.st_mode);
}

/// Runs sfdisk on a disk whose other partitions are in use. The lock excludes the growth of the data partition, whose
/// new size this write could undo.
Result<> change_table(const std::string& disk, const std::string& what, unsigned number, const std::string& value) {
  auto done = host::run_checked(
      {"sfdisk", "--lock", "--no-reread", "--no-tell-kernel", what, disk, std::to_string(number), value},
      {.timeout = 60s});
  if (!done) return std::unexpected(done.error());
  return {};
}

}  // namespace

Result<PartitionTable> read_partitions(const std::string& disk) {
  auto text = host::run_checked({"sfdisk", "--json", disk}, {.timeout = 60s});
  if (!text) return fail(disk_errors::bad_table, disk + ": " + text.error().detail);
  const json::value value = parse_json(*text);
  const json::object* table = member_or_null(value, "partitiontable").if_object();
  if (!table || text_field(*table, "label") != "gpt") return fail(disk_errors::bad_table, disk + ": no GPT");
  const json::object& object = *table;
  const uint64_t sector = std::max<uint64_t>(number_field(object, "sectorsize"), 512);
  PartitionTable out{ascii_lower(text_field(object, "id")), {}};
  const json::value* partitions = object.if_contains("partitions");
  if (!partitions || !partitions->is_array()) return out;
  for (const json::value& entry : partitions->get_array()) {
    if (!entry.is_object()) continue;
    const json::object& p = entry.get_object();
    out.partitions.push_back({.number = number_of_node(text_field(p, "node")),
                              .type = ascii_lower(text_field(p, "type")),
                              .uuid = ascii_lower(text_field(p, "uuid")),
                              .label = text_field(p, "name"),
                              .attributes = text_field(p, "attrs"),
                              .offset = number_field(p, "start") * sector,
                              .bytes = number_field(p, "size") * sector});
  }
  std::sort(out.partitions.begin(), out.partitions.end(),
            [](const auto& a, const auto& b) { return a.number < b.number; });
  return out;
}

Result<> label_partition(const std::string& disk, unsigned number, const std::string& label) {
  return change_table(disk, "--part-label", number, label);
}

Result<> name_partition(const std::string& disk, unsigned number, const std::string& uuid, const std::string& label) {
  PH_TRY(change_table(disk, "--part-uuid", number, uuid));
  return label_partition(disk, number, label);
}

std::string partition_device(const std::string& disk, unsigned number) {
  const bool digit = !disk.empty() && std::isdigit(static_cast<unsigned char>(disk.back()));
  return disk + (digit ? "p" : "") + std::to_string(number);
}

Result<Region> Region::of_partition(const std::string& disk, const Partition& partition) {
  PH_ASSIGN(const bool device, is_device(disk));
  const std::string path = device ? partition_device(disk, partition.number) : disk;
  host::Descriptor file(::open(path.c_str(), O_RDWR | O_CLOEXEC | (device ? O_EXCL : 0)));
  if (!file.open()) return fail_errno(errno == EBUSY ? disk_errors::in_use : disk_errors::failed, path, errno);
  return Region(std::move(file), path, device ? 0 : partition.offset, partition.bytes);
}

Result<Region> Region::to_read(const std::string& disk, const Partition& partition) {
  PH_ASSIGN(const bool device, is_device(disk));
  const std::string path = device ? partition_device(disk, partition.number) : disk;
  host::Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.open()) return fail_errno(disk_errors::failed, path, errno);
  return Region(std::move(file), path, device ? 0 : partition.offset, partition.bytes);
}

Result<Region> Region::of_disk(const std::string& disk) {
  PH_ASSIGN(const bool device, is_device(disk));
  host::Descriptor file(::open(disk.c_str(), O_RDWR | O_CLOEXEC | (device ? O_EXCL : 0)));
  if (!file.open()) return fail_errno(errno == EBUSY ? disk_errors::in_use : disk_errors::failed, disk, errno);
  const off_t end = ::lseek(file.get(), 0, SEEK_END);
  if (end < 0) return fail_errno(disk_errors::failed, disk, errno);
  return Region(std::move(file), disk, 0, static_cast<uint64_t>(end));
}

Result<Region> Region::to_read_file(const std::string& path) {
  host::Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const off_t end = file.open() ? ::lseek(file.get(), 0, SEEK_END) : -1;
  if (end < 0) return fail_errno(disk_errors::failed, path, errno);
  return Region(std::move(file), path, 0, static_cast<uint64_t>(end));
}

Result<Region> Region::of_file(const std::string& path, uint64_t bytes) {
  host::Descriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0644));
  if (!file.open() || ::ftruncate(file.get(), static_cast<off_t>(bytes)) != 0)
    return fail_errno(disk_errors::failed, path, errno);
  return Region(std::move(file), path, 0, bytes);
}

Result<> Region::read(uint64_t offset, std::span<char> into) const {
  if (offset > bytes_ || into.size() > bytes_ - offset) return fail(disk_errors::failed, name_ + ": behind the end");
  while (!into.empty()) {
    const ssize_t count = ::pread(file_.get(), into.data(), into.size(), static_cast<off_t>(offset_ + offset));
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return fail_errno(disk_errors::failed, name_, count < 0 ? errno : EIO);
    into = into.subspan(static_cast<size_t>(count));
    offset += static_cast<uint64_t>(count);
  }
  return {};
}

Result<> Region::write(uint64_t offset, std::span<const char> from) const {
  if (offset > bytes_ || from.size() > bytes_ - offset) return fail(disk_errors::failed, name_ + ": behind the end");
  while (!from.empty()) {
    const ssize_t count = ::pwrite(file_.get(), from.data(), from.size(), static_cast<off_t>(offset_ + offset));
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return fail_errno(disk_errors::failed, name_, count < 0 ? errno : EIO);
    from = from.subspan(static_cast<size_t>(count));
    offset += static_cast<uint64_t>(count);
  }
  return {};
}

Result<> Region::sync() const {
  if (::fsync(file_.get()) != 0) return fail_errno(disk_errors::failed, name_, errno);
  return {};
}

}  // namespace ph::update
