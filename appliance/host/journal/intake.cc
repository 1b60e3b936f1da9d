#include "host/journal/intake.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <boost/json.hpp>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <optional>

#include "base/log.h"
#include "codec/json/read.h"
#include "core/agent/source_name.h"
#include "host/helper/descriptor.h"
#include "io/clock.h"
#include "io/posix_files.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;
namespace json = boost::json;

uint64_t number_of(const json::object& entry, std::string_view name) {
  const json::value* found = entry.if_contains(name);
  return found && found->is_number() ? found->to_number<uint64_t>() : 0;
}

std::optional<json::object> parse_entry(std::string_view text) {
  json::value value = parse_json(json::string_view(text.data(), text.size()));
  if (!value.is_object()) return std::nullopt;
  return std::move(value.get_object());
}

struct Sequence {
  std::string id;
  uint64_t number = 0;  // 0: unknown
};

/// A cursor begins with "s=<id>;i=<hexadecimal number>;". Only since version 254 does systemd print these as fields.
Sequence sequence_in(std::string_view cursor) {
  const size_t end = cursor.find(";i=");
  if (!cursor.starts_with("s=") || end == std::string_view::npos) return {};
  Sequence out{std::string(cursor.substr(2, end - 2))};
  const std::string_view number = cursor.substr(end + 3);
  std::from_chars(number.begin(), number.end(), out.number, 16);
  return out;
}

/// Returns whether the delivery of an event could have caused the entry.
bool is_own(const json::object& entry) {
  const std::string unit = text_field(entry, "_SYSTEMD_UNIT");
  return unit == "posthouse.service" || unit == "posthouse-journal.service";
}

}  // namespace

JournalIntake::JournalIntake(std::string source_directory, std::string state_file)
    : source_directory_(std::move(source_directory)), state_file_(std::move(state_file)) {}

std::string JournalIntake::source_file() const {
  return source_directory_ + "/" + std::string(kJournalCategory) + "/journal.log";
}

Result<> JournalIntake::open() {
  io::PosixFiles files;
  PH_TRY(files.make_directories(fs::path(state_file_).parent_path()));
  PH_TRY(files.make_directories(fs::path(source_file()).parent_path()));
  PH_ASSIGN(const auto found, files.stat(state_file_));
  if (found) {
    PH_ASSIGN(const auto file, files.open(state_file_, port::OpenMode::read));
    std::string text(4096, '\0');
    PH_ASSIGN(const size_t size, file->read_at(0, text.data(), text.size()));
    const auto saved = parse_entry({text.data(), size});
    if (!saved)
      log_warn("journal_position_unreadable",
               {{"file", state_file_}, {"effect", "entries since the boot are read again"}});
    else
      position_ = {text_field(*saved, "cursor"), number_of(*saved, "dropped"), number_of(*saved, "file_inode"),
                   number_of(*saved, "file_bytes")};
  }
  find_unsaved_lines();
  return {};
}

/// Moves the position to the last line of the source file, if a commit was interrupted before it saved the position.
void JournalIntake::find_unsaved_lines() {
  const Descriptor file(::open(source_file().c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
  struct stat found{};
  if (!file.open() || ::fstat(file.get(), &found) != 0) return;
  const auto size = static_cast<uint64_t>(found.st_size);
  // Another file than at the last save began empty.
  const uint64_t saved = found.st_ino == position_.file_inode ? position_.file_bytes : 0;
  if (size <= saved) return;
  std::string tail(std::min<uint64_t>(size - saved, 2 * kJournalEntryMax), '\0');
  const ssize_t got = ::pread(file.get(), tail.data(), tail.size(), static_cast<off_t>(size - tail.size()));
  if (got <= 0) return;
  tail.resize(static_cast<size_t>(got));
  const std::string before = position_.cursor;
  if (!tail.ends_with('\n')) lines_ = "\n";  // ends a line that was cut; its entry is read again
  std::string_view lines(tail);
  lines = lines.substr(0, lines.rfind('\n') + 1);  // a line without end was cut
  while (!lines.empty() && position_.cursor == before) {
    lines.remove_suffix(1);
    const size_t begin = lines.rfind('\n') + 1;
    take_position(lines.substr(begin));  // reports of missing entries have no cursor
    lines = lines.substr(0, begin);
  }
}

void JournalIntake::take_position(std::string_view entry) {
  const auto parsed = parse_entry(entry);
  if (!parsed || text_field(*parsed, "__CURSOR").empty()) return;
  position_.cursor = text_field(*parsed, "__CURSOR");
}

void JournalIntake::add(std::string_view text) {
  const auto entry = parse_entry(text);
  if (!entry) return drop(1);
  const Sequence last = sequence_in(position_.cursor);
  position_.cursor = text_field(*entry, "__CURSOR");
  const Sequence next = sequence_in(position_.cursor);
  if (last.number > 0 && next.id == last.id && next.number > last.number + 1) drop(next.number - last.number - 1);
  if (is_own(*entry)) return;
  lines_ += text;
  lines_ += '\n';
}

/// Counts entries that are missing, and adds an event in their place, so that the far end can count them too.
void JournalIntake::drop(uint64_t entries) {
  position_.dropped += entries;
  log_warn("journal_entries_dropped", {{"entries", entries}, {"total", position_.dropped}});
  const auto now = std::chrono::duration_cast<std::chrono::microseconds>(io::wall_now().time_since_epoch()).count();
  const std::string count = std::to_string(entries);
  lines_ += json::serialize(json::object{{"__REALTIME_TIMESTAMP", std::to_string(now)},
                                         {"SYSLOG_IDENTIFIER", "posthouse-journal"},
                                         {"PRIORITY", "4"},
                                         {"MESSAGE", count + " journal entries are missing"},
                                         {"POSTHOUSE_DROPPED", count}});
  lines_ += '\n';
}

Result<> JournalIntake::commit() {
  if (lines_.empty()) return {};
  // The agent renames the file when it rotates it, so each commit opens the name again.
  const std::string path = source_file();
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0640));
  if (!file.open()) return fail_errno(journal_errors::failed, path, errno);
  while (written_ < lines_.size()) {
    const ssize_t put = ::write(file.get(), lines_.data() + written_, lines_.size() - written_);
    if (put < 0 && errno == EINTR) continue;
    if (put <= 0) return fail_errno(journal_errors::failed, path, errno);
    written_ += static_cast<size_t>(put);
  }
  struct stat found{};
  if (::fdatasync(file.get()) != 0 || ::fstat(file.get(), &found) != 0)
    return fail_errno(journal_errors::failed, path, errno);
  position_.file_inode = found.st_ino;
  position_.file_bytes = static_cast<uint64_t>(found.st_size);
  PH_TRY(save());
  lines_.clear();
  written_ = 0;
  return {};
}

/// Replaces the state file: after a power cut it holds the old position or the new one.
Result<> JournalIntake::save() const {
  const std::string text = json::serialize(json::object{{"schema", 1},
                                                        {"cursor", position_.cursor},
                                                        {"dropped", position_.dropped},
                                                        {"file_inode", position_.file_inode},
                                                        {"file_bytes", position_.file_bytes}});
  io::PosixFiles files;
  const std::string fresh = state_file_ + ".new";
  {
    PH_ASSIGN(const auto file, files.open(fresh, port::OpenMode::write_create));
    PH_TRY(file->truncate(0));
    PH_TRY(file->write_at(0, text));
    PH_TRY(file->sync());
  }
  return files.rename(fresh, state_file_);
}

uint64_t JournalIntake::waiting_bytes_max() const {
  std::error_code unknown;
  const fs::space_info disk = fs::space(source_directory_, unknown);
  return unknown ? kJournalWaitingMax : std::min<uint64_t>(kJournalWaitingMax, disk.capacity / kJournalDiskPart);
}

uint64_t JournalIntake::waiting_bytes() const {
  uint64_t total = 0;
  std::error_code gone;  // the agent may delete a file at any time
  const auto add = [&](const fs::directory_entry& file) {
    const auto size = file.file_size(gone);
    if (!gone) total += size;
  };
  for (fs::directory_iterator at(source_directory_ + "/" + std::string(kJournalCategory), gone), end;
       !gone && at != end; at.increment(gone))
    add(*at);
  gone.clear();
  for (fs::directory_iterator at(source_directory_ + "/" + std::string(agent::kHiddenDirectory), gone), end;
       !gone && at != end; at.increment(gone))
    if (agent::category_of_hidden(at->path().filename().string()) == kJournalCategory) add(*at);
  return total;
}

}  // namespace ph::host
