#include "store/commit/write_copies.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::commit {
namespace {

static_assert(port::kTransientKeys == stored::prefix("write_copy"), "the store treats these keys apart");
constexpr char kWriteCopyVersion = stored::version("write_copy");
constexpr char kCompressedCopyVersion = stored::version("write_copy_zstd");
constexpr uint64_t kAnchorBytes = 64;
constexpr uint64_t kWaitingBytesMax = 4 << 20;  // of the copies whose files cannot be reached; the oldest are dropped
constexpr ErrorCode kUnknownCopy{"commit.unknown_copy"};

struct StoredFile {
  std::string path;
  FileIdentity identity;
  std::vector<WriteCopy> copies;
  uint64_t stored_bytes = 0;
};

/// Adds an entry to its file. The files stay in the order of their first entries, because the bytes of one can be the
/// anchor of a later one. Errors: commit.unknown_copy.
Result<> add_stored(const std::string& data_dir, ByteView key, ByteView value, std::vector<StoredFile>& all) {
  Reader in(value);
  const auto version = in.fixed<char>();
  const bool known = version == kWriteCopyVersion || version == kCompressedCopyVersion;
  const ByteView path = in.sized();
  const FileIdentity identity{in.varint(), static_cast<int64_t>(in.varint()), in.varint(), in.fixed<uint32_t>()};
  const uint64_t offset = in.varint();
  if (!known || !in.ok() || key.size() != port::kTransientKeys.size() + 8)
    return stored::refuse("write_copy", kUnknownCopy,
                          data_dir + ": the store has unsynced writes of a newer posthouse");
  Result<std::string> bytes =
      version == kWriteCopyVersion
          ? std::string(in.rest())
          : StreamDecompressor::make(CompressedFormat::zstd)->all(in.rest(), WriteCopy::kBytesMax);
  if (!bytes)
    return stored::refuse("write_copy_zstd", kUnknownCopy, data_dir + ": an unsynced write in the store is damaged");
  auto file = std::ranges::find_if(all, [&](const StoredFile& f) { return f.identity == identity && f.path == path; });
  if (file == all.end()) file = all.insert(file, {std::string(path), identity, {}});
  file->copies.push_back({load_key(key.data() + port::kTransientKeys.size()), offset, std::move(*bytes)});
  file->stored_bytes += value.size();
  return {};
}

Result<bool> is_at(port::Files& files, const std::string& path, const FileIdentity& identity) {
  PH_ASSIGN(const auto named, files.stat(path));
  if (!named || named->kind != port::FileKind::regular || named->size < identity.anchor_end) return false;
  const bool same_inode = identity.has_inode_of(*named);
  if (same_inode && identity.birth_ns != 0) return true;
  if (!same_inode && named->links > 1) return false;  // another user may have linked a foreign file here
  PH_ASSIGN(const auto file, files.open(path, port::OpenMode::read));
  PH_ASSIGN(const FileIdentity found, identify(*file, identity.anchor_end));
  return found.anchor_crc == identity.anchor_crc;
}

/// Returns the present path of a file, which may have been renamed within its directory; empty if it is gone.
/// Errors: file.*; not_found if the directory is missing.
Result<std::string> locate(port::Files& files, const std::string& path, const FileIdentity& identity) {
  PH_ASSIGN(const bool in_place, is_at(files, path, identity));
  if (in_place) return path;
  const std::string directory = path.substr(0, path.rfind('/'));
  PH_ASSIGN(const auto opened, files.open_directory(directory));
  if (identity.birth_ns == 0) return std::string();  // a new file can have the inode of a deleted one
  std::string renamed;
  PH_TRY(port::each_entry(*opened, [&](const port::DirectoryEntry& entry) {
    if (entry.inode == identity.inode) renamed = directory + "/" + entry.name;
  }));
  if (renamed.empty()) return renamed;
  PH_ASSIGN(const auto found, files.stat(renamed));
  return found && identity.has_inode_of(*found) ? renamed : std::string();
}

Result<> restore_file(port::Files& files, const std::string& data_dir, const StoredFile& stored) {
  const std::string path = stored.path.starts_with('/') ? stored.path : data_dir + "/" + stored.path;
  PH_ASSIGN(const std::string present, locate(files, path, stored.identity));
  if (present.empty()) return {};
  PH_ASSIGN(const auto file, files.open(present, port::OpenMode::write_create));
  PH_ASSIGN(const port::FileStat before, file->stat());
  // Also if the file shows the bytes: after a failed sync the kernel keeps pages that it never writes.
  PH_TRY(write_again(*file, stored.copies));
  // Readers and retention take this time for that of a chunk's last line.
  const WriteCopy& last = stored.copies.back();
  if (last.offset + last.bytes.size() <= before.size) (void)file->set_modified(before.modified_ns);
  return file->sync();
}

}  // namespace

Result<std::string> read_exactly(port::File& file, uint64_t offset, uint64_t size) {
  std::string bytes(size, '\0');
  PH_ASSIGN(const size_t read, file.read_at(offset, bytes.data(), bytes.size()));
  if (read != size) return fail(port::file_errors::failed, "another program has truncated the file");
  return bytes;
}

Result<FileIdentity> identify(port::File& file, uint64_t anchor_end) {
  PH_ASSIGN(const port::FileStat found, file.stat());
  const uint64_t size = std::min(anchor_end, kAnchorBytes);
  PH_ASSIGN(const std::string anchor, read_exactly(file, anchor_end - size, size));
  return FileIdentity{found.inode, found.birth_ns, anchor_end, crc32c(anchor)};
}

std::string copy_key(uint64_t number) {
  std::string key(port::kTransientKeys);
  put_key(key, number);
  return key;
}

std::string encode_copy(ByteView path, const FileIdentity& file, const WriteCopy& copy, StreamCompressor* zstd) {
  std::string out(1, zstd ? kCompressedCopyVersion : kWriteCopyVersion);
  put_sized(out, path);
  for (const uint64_t number : {file.inode, static_cast<uint64_t>(file.birth_ns), file.anchor_end})
    put_varint(out, number);
  put_fixed(out, file.anchor_crc);
  put_varint(out, copy.offset);
  if (zstd)
    zstd->append(copy.bytes, /*last=*/true, out);
  else
    out += copy.bytes;
  return out;
}

Result<> write_again(port::File& file, const std::vector<WriteCopy>& copies) {
  PH_ASSIGN(const port::FileStat found, file.stat());
  uint64_t size = found.size;
  for (const WriteCopy& copy : copies) {
    if (copy.offset > size) break;
    PH_TRY(file.write_at(copy.offset, copy.bytes));
    size = std::max(size, copy.offset + copy.bytes.size());
  }
  return {};
}

Result<uint64_t> restore_files(port::Files& files, port::KeyedStore& store, const std::string& data_dir,
                               ByteView below) {
  std::vector<StoredFile> all;
  Result<> decoded;
  PH_TRY(store.scan(port::kTransientKeys, [&](ByteView key, ByteView value) {
    decoded = add_stored(data_dir, key, value, all);
    return decoded.has_value();
  }));
  PH_TRY(decoded);
  uint64_t next = 0, later_bytes = 0;
  for (const StoredFile& stored : all) later_bytes += stored.stored_bytes;
  port::WriteBatch removals;
  for (const StoredFile& stored : all) {
    next = std::max(next, stored.copies.back().number + 1);
    later_bytes -= stored.stored_bytes;
    if (!stored.path.starts_with(below)) continue;
    if (const Result<> restored = restore_file(files, data_dir, stored); !restored) {
      // Other users can change or remove a directory of chunks, which must not stop the node. Its disk may also be
      // mounted too late, so the next start tries again.
      const ErrorCode code = restored.error().code;
      if (code != port::file_errors::denied && code != port::file_errors::not_found)
        return std::unexpected(restored.error());
      const bool waits = later_bytes < kWaitingBytesMax;
      log_warn("file_not_restored", {{"error", restored.error().to_string()}, {"copies", waits ? "kept" : "dropped"}});
      if (waits) continue;
    }
    for (const WriteCopy& copy : stored.copies) removals.remove(copy_key(copy.number));
  }
  if (!removals.empty()) PH_TRY(store.write(removals, true));
  return next;
}

void salvage_files(port::Files& files, const std::map<std::string, std::string>& entries, const std::string& data_dir) {
  std::vector<StoredFile> all;
  for (const auto& [key, value] : entries)
    if (const Result<> decoded = add_stored(data_dir, key, value, all); !decoded)
      log_warn("file_not_restored", {{"error", decoded.error().to_string()}});
  for (const StoredFile& stored : all)
    if (const Result<> restored = restore_file(files, data_dir, stored); !restored)
      log_warn("file_not_restored", {{"error", restored.error().to_string()}});
}

}  // namespace ph::commit
