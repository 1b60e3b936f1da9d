#include "io/store_journal.h"

#include <algorithm>

#include <fmt/format.h>
#include "base/coding.h"
#include "base/log.h"
#include "base/number_text.h"
#include "base/stored_records.h"
#include "io/last_entries.h"
#include "io/level_store.h"
#include "io/random_seed.h"
#include "io/spare_space.h"
#include "port/displaced_file.h"

namespace ph::io {
namespace {

constexpr ByteView kMagic = "PHJRNL\r\n";
constexpr uint32_t kVersion = stored::version("store_journal");
constexpr size_t kHeadBytes = 32;
constexpr uint64_t kPageBytes = 4096;
constexpr ByteView kRecordMagic = "PSB";
constexpr size_t kRecordHeadBytes = 24;
constexpr ByteView kSuffix = ".jnl";

enum EntryKind : uint8_t { kPut = 1, kDelete = 2 };
enum RecordForm : char { kFirst = '1', kChained = '2', kCompressed = '3' };  // the last byte of the magic

uint32_t seed_of(uint32_t salt) {
  std::string bytes;
  put_fixed(bytes, salt);
  return crc32c(bytes);
}

std::string head_of(uint64_t first, uint32_t salt, uint32_t boot) {
  std::string head(kMagic);
  put_fixed(head, kVersion);
  put_fixed(head, first);
  put_fixed(head, salt);
  put_fixed(head, boot);
  put_fixed(head, crc32c(head));
  return head;
}

std::optional<port::WriteBatch> decode_body(ByteView body) {
  port::WriteBatch batch;
  Reader in(body);
  while (!in.at_end()) {
    auto kind = in.fixed<uint8_t>();
    std::string key(in.sized());
    if (kind == kPut)
      batch.put(std::move(key), std::string(in.sized()));
    else if (kind == kDelete)
      batch.remove(std::move(key));
    else
      return std::nullopt;
    if (!in.ok()) return std::nullopt;
  }
  return in.ok() ? std::optional(std::move(batch)) : std::nullopt;
}

struct Record {
  uint64_t number = 0;
  char form = kFirst;
  ByteView body;
};

/// The record at the front of `bytes`, if a whole one stands there.
std::optional<Record> record_at(ByteView bytes, uint32_t seed) {
  if (bytes.size() < kRecordHeadBytes || !bytes.starts_with(kRecordMagic)) return std::nullopt;
  if (load_fixed<uint32_t>(bytes.data() + 16) != crc32c(bytes.substr(0, 16), seed)) return std::nullopt;
  auto length = load_fixed<uint32_t>(bytes.data() + 4);
  if (length > bytes.size() - kRecordHeadBytes) return std::nullopt;
  ByteView body = bytes.substr(kRecordHeadBytes, length);
  if (load_fixed<uint32_t>(bytes.data() + 20) != crc32c(body, seed)) return std::nullopt;
  const char form = bytes[kRecordMagic.size()];
  return Record{load_fixed<uint64_t>(bytes.data() + 8), form, body};
}

/// Reads files in the order of their numbers and keeps the run.
class Reading {
 public:
  explicit Reading(JournalContent& out) : out_(out) {}

  Result<> file(const std::string& path, uint64_t first, uint32_t salt, ByteView bytes) {
    if (newer(bytes)) return fail(store_errors::newer_version, path + ": written by a newer posthouse");
    // The next start continued behind a torn tail. Older files may have been dropped, so that no record was read yet.
    if (first == out_.last + 1 || (out_.last == 0 && first == out_.highest + 1)) unread_.clear();
    out_.highest = std::max(out_.highest, first - 1);
    // The name has the same number as the head, so damage there does no harm.
    size_t at = std::min(kHeadBytes, bytes.size());
    out_.boot = at == kHeadBytes ? load_fixed<uint32_t>(bytes.data() + kHeadBytes - 8) : 0;
    if (bytes.substr(0, kHeadBytes) != head_of(first, salt, out_.boot)) {
      out_.boot = 0;
      unread(path, 0);
    }
    while (at < bytes.size()) {
      if (const auto record = record_at(bytes.substr(at), seed_of(salt)); record && take(path, *record)) {
        at += kRecordHeadBytes + record->body.size();
        continue;
      }
      const size_t next_page = std::min<size_t>((at / kPageBytes + 1) * kPageBytes, bytes.size());
      if (const auto record = record_at(bytes.substr(next_page), seed_of(salt));
          record && record->number == std::max(out_.last + 1, first)) {
        at = next_page;
        continue;
      }
      unread(path, at);
      at = bytes.find(kRecordMagic, at + 1);
    }
    return {};
  }

 private:
  static bool newer(ByteView bytes) {
    return bytes.size() >= kHeadBytes && bytes.starts_with(kMagic) &&
           load_fixed<uint32_t>(bytes.data() + kMagic.size()) > kVersion &&
           load_fixed<uint32_t>(bytes.data() + kHeadBytes - 4) == crc32c(bytes.substr(0, kHeadBytes - 4));
  }
  /// Returns false if the record does not count.
  bool take(const std::string& path, const Record& record) {
    if (record.form != kFirst && (out_.run.empty() || record.number != out_.last + 1)) return false;
    const auto expanded = record.form == kCompressed ? chain_.expand(record.body) : std::nullopt;
    if (!expanded && record.form != kFirst && record.form != kChained) return false;
    const ByteView body = expanded ? ByteView(*expanded) : record.body;
    auto batch = decode_body(body);
    if (!batch) return false;
    if (record.form == kFirst) {
      chain_.clear();
      out_.last_chain = record.number;
    }
    chain_.add(body);
    if (record.number != out_.last + 1) {
      if (out_.last != 0) unread(path, 0);
      out_.run.clear();
      out_.first = record.number;
    }
    // A valid record follows unreadable bytes, which cannot be the result of a crash.
    if (!unread_.empty()) {
      ++out_.damaged;
      out_.damaged_at = std::exchange(unread_, {});
    }
    out_.last = record.number;
    out_.highest = std::max(out_.highest, record.number);
    out_.run.push_back(std::move(*batch));
    return true;
  }
  void unread(const std::string& path, size_t at) {
    if (unread_.empty()) unread_ = path + " at " + std::to_string(at);
  }

  JournalContent& out_;
  std::string unread_;
  RecordChain chain_;
};

/// Writes page by page. A single large write can become one large piece of the page cache on some file systems, and
/// each later write into it would make all of it dirty.
Result<> write_zeroed(const std::string& directory, port::File& file, uint64_t offset, ByteView bytes) {
  while (!bytes.empty()) {
    ByteView piece = bytes.substr(0, kPageBytes - offset % kPageBytes);
    PH_TRY(with_spare_space(directory, piece.size(), [&] { return file.write_at(offset, piece); }));
    offset += piece.size();
    bytes.remove_prefix(piece.size());
  }
  return {};
}

}  // namespace

std::string StoreJournal::path_of(const Segment& segment) const {
  return fmt::format("{}/{:016x}-{:08x}{}", directory_, segment.first, segment.salt, kSuffix);
}

uint32_t StoreJournal::boot() {
  std::string id(36, '\0');
  auto file = PosixFiles().open("/proc/sys/kernel/random/boot_id", port::OpenMode::read);
  auto size = file ? (*file)->read_at(0, id.data(), id.size()) : Result<size_t>(0);
  return crc32c(ByteView(id).substr(0, size.value_or(0)));
}

Result<> StoreJournal::list() {
  segments_.clear();
  auto entries = files_.list(directory_);
  if (!entries && entries.error().code == port::file_errors::not_found) return {};
  if (!entries) return std::unexpected(std::move(entries).error());
  for (const auto& entry : *entries) {
    ByteView name = entry.name;
    if (name.size() != 16 + 1 + 8 + kSuffix.size() || name[16] != '-' || !name.ends_with(kSuffix)) continue;
    auto first = parse_number<uint64_t>(name.substr(0, 16), 16);
    auto salt = parse_number<uint32_t>(name.substr(17, 8), 16);
    if (first && salt && *first > 0) segments_.push_back({*first, *salt, counted_});
  }
  std::ranges::sort(segments_, {}, &Segment::first);
  return {};
}

Result<JournalContent> StoreJournal::read() {
  JournalContent out;
  Reading reading(out);
  file_.reset();
  PH_TRY(list());
  for (const Segment& segment : segments_) {
    std::string path = path_of(segment);
    PH_ASSIGN(auto file, files_.open(path, port::OpenMode::read));
    PH_ASSIGN(auto stat, file->stat());
    std::string bytes(stat.size, '\0');
    PH_ASSIGN(size_t size, file->read_at(0, bytes.data(), bytes.size()));
    bytes.resize(size);
    PH_TRY(reading.file(path, segment.first, segment.salt, bytes));
    // A killed process leaves unsynced records, and a power cut must not make a gap before the next file. If this
    // fails, such a gap is reported, but LevelDB has the batches.
    if (&segment == &segments_.back()) (void)file->sync();
  }
  return out;
}

Result<> StoreJournal::begin(uint64_t number) {
  file_.reset();
  Segment segment{number, load_fixed<uint32_t>(random_bytes(4).data()), counted_, true};
  PH_TRY(files_.make_directories(directory_));
  const std::string head = head_of(number, segment.salt, boot());
  const bool reuse = segments_.size() > 1 && counted_ - segments_.front().counted_at >= tabled_after_;
  zeroed_ = kZeroedBytes;
  auto made = reuse ? reuse_oldest(path_of(segment), head) : make_file(path_of(segment), head);
  if (!made) {
    (void)files_.unlink(path_of(segment));  // on a full disk this is tried every second
    return std::unexpected(std::move(made).error());
  }
  segments_.push_back(segment);
  file_ = std::move(*made);
  size_ = kHeadBytes;
  unsynced_bytes_ = 0;
  drop_tabled();
  return {};
}

Result<std::unique_ptr<port::File>> StoreJournal::make_file(const std::string& path, std::string head) {
  std::unique_ptr<port::File> file;
  PH_TRY(with_spare_space(directory_, 0, [&]() -> Result<> {
    PH_ASSIGN(file, files_.open(path, port::OpenMode::write_new));
    return {};
  }));
  head.resize(kZeroedBytes, '\0');
  PH_TRY(write_zeroed(directory_, *file, 0, head));
  PH_TRY(file->sync());
  PH_TRY(files_.sync_directory(directory_));
  PH_TRY(files_.sync_directory(directory_.substr(0, std::max<size_t>(1, directory_.rfind('/')))));
  return file;
}

/// Saves the zeros, which are as many bytes as the records.
Result<std::unique_ptr<port::File>> StoreJournal::reuse_oldest(const std::string& path, ByteView head) {
  const auto oldest = files_.stat(path_of(segments_.front())).value_or(std::nullopt);
  // The pages of a file that was read at the start may be in large pieces (see write_zeroed()).
  const bool suits = oldest && oldest->links == 1 && oldest->size <= 2 * kSegmentBytes && segments_.front().own;
  if (!suits) return make_file(path, std::string(head));
  PH_TRY(with_spare_space(directory_, 0, [&] { return files_.rename(path_of(segments_.front()), path); }));
  segments_.pop_front();
  PH_TRY(files_.sync_directory(directory_));  // first: the new head under the old name would be damage
  PH_ASSIGN(auto file, files_.open(path, port::OpenMode::write_create));
  PH_TRY(file->write_at(0, head));
  PH_TRY(file->sync());
  zeroed_ = oldest->size;
  return file;
}

/// Makes the record in `buffer_`.
void StoreJournal::encode(uint64_t number, const port::WriteBatch& batch, bool synced) {
  buffer_.assign(kRecordHeadBytes, '\0');
  for (const port::WriteBatch::Entry* entry : last_entries(batch)) {
    buffer_.push_back(static_cast<char>(entry->value ? kPut : kDelete));
    put_sized(buffer_, entry->key);
    if (entry->value) put_sized(buffer_, *entry->value);
  }
  const bool follows = unsynced_bytes_ > 0;
  if (!follows) chain_.clear();
  const ByteView body = ByteView(buffer_).substr(kRecordHeadBytes);
  const auto frame = follows && !synced ? chain_.compress(body) : std::nullopt;
  chain_.add(body);
  if (frame) buffer_.replace(kRecordHeadBytes, std::string::npos, *frame);
  std::string head(kRecordMagic);
  head.push_back(frame ? kCompressed : follows ? kChained : kFirst);
  uint32_t seed = seed_of(segments_.back().salt);
  put_fixed(head, static_cast<uint32_t>(buffer_.size() - kRecordHeadBytes));
  put_fixed(head, number);
  put_fixed(head, crc32c(head, seed));
  put_fixed(head, crc32c(ByteView(buffer_).substr(kRecordHeadBytes), seed));
  buffer_.replace(0, kRecordHeadBytes, head);
}

Result<> StoreJournal::append(uint64_t number, const port::WriteBatch& batch, bool synced) {
  if (size_ >= kSegmentBytes) {
    PH_TRY(file_->sync());
    PH_TRY(begin(number));
  }
  encode(number, batch, synced);
  if (buffer_.size() - kRecordHeadBytes > UINT32_MAX) return fail(store_errors::failed, "a batch of more than 4 GiB");
  size_t bytes = buffer_.size();
  // The previous sync predicts the size of this one.
  const uint64_t expected = synced ? bytes : std::max<uint64_t>(bytes, last_synced_bytes_);
  const uint64_t room = kPageBytes - size_ % kPageBytes;
  if (unsynced_bytes_ == 0 && expected > room && expected <= kPageBytes) {
    size_ += room;
    counted_ += room;
  }
  unsynced_bytes_ += bytes;
  if (size_ + bytes > zeroed_) {
    zeroed_ = (size_ + bytes + kZeroedBytes - 1) / kZeroedBytes * kZeroedBytes;
    buffer_.resize(zeroed_ - size_, '\0');
  }
  PH_TRY(write_zeroed(directory_, *file_, size_, buffer_));
  size_ += bytes;
  counted_ += std::min<uint64_t>(bytes, batch_counts_);
  segments_.back().counted_at = counted_;
  if (buffer_.capacity() > kSegmentBytes) std::string().swap(buffer_);
  return {};
}

Result<> StoreJournal::sync() {
  last_synced_bytes_ = std::exchange(unsynced_bytes_, 0);
  return file_->sync();
}

bool StoreJournal::is_displaced() {
  return file_ && port::is_displaced(files_, path_of(segments_.back()), *file_, size_);
}

bool StoreJournal::drop_oldest() {
  auto gone = files_.unlink(path_of(segments_.front()));
  if (!gone && gone.error().code != port::file_errors::not_found) {
    log_warn("store_journal_not_dropped", {{"error", gone.error().to_string()}});
    return false;
  }
  segments_.pop_front();
  refill_spare_space(directory_);
  return true;
}

void StoreJournal::drop_tabled() {
  while (segments_.size() > kFilesMax ||
         (segments_.size() > 1 && counted_ - segments_.front().counted_at >= tabled_after_))
    if (!drop_oldest()) return;
}

void StoreJournal::drop_older() {
  while (segments_.size() > 1)
    if (!drop_oldest()) return;
}

}  // namespace ph::io
