#include "host/revisions/revision_log.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <thread>

#include "base/log.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "port/files.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr size_t kStateMax = 4UL * 1024 * 1024;
constexpr Duration kLockPoll = 50ms;
constexpr Duration kTurnMax = 10s;  // a process that does not take the free lock, such as a stopped one, is passed
constexpr std::array<std::string_view, 5> kStateNames = {"pending", "applied", "reverted", "failed", "unused"};

std::optional<RevisionState> state_named(std::string_view name) {
  const auto at = std::ranges::find(kStateNames, name);
  if (at == kStateNames.end()) return std::nullopt;
  return static_cast<RevisionState>(at - kStateNames.begin());
}

json::array json_of(const std::vector<QueueMove>& moves) {
  json::array out;
  for (const QueueMove& m : moves) out.push_back({m.from_route, m.from_target, m.to_route, m.to_target});
  return out;
}

std::vector<QueueMove> moves_in(const json::value& value) {
  std::vector<QueueMove> out;
  for (const json::value& row : value.as_array()) {
    const auto text = [&row](size_t i) { return std::string(row.as_array().at(i).as_string()); };
    out.push_back({text(0), text(1), text(2), text(3)});
  }
  return out;
}

struct flock byte_range(short type, off_t start, off_t length) {
  struct flock range{};
  range.l_type = type;
  range.l_whence = SEEK_SET;
  range.l_start = start;
  range.l_len = length;
  return range;
}

/// Takes the lock after the processes that came earlier. Each one marks its place by a lock of the byte whose offset is
/// its time of arrival, which the kernel removes with the process. These marks decide only the order.
Result<Descriptor> take_lock(const std::string& path, Duration wait) {
  Descriptor lock(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!lock.open()) return fail_errno(port::file_errors::failed, path, errno);
  const Instant arrival = io::steady_now();
  auto place = byte_range(F_RDLCK, arrival.time_since_epoch().count(), 1);
  const bool marked = ::fcntl(lock.get(), F_OFD_SETLK, &place) == 0;
  for (Instant held_at = arrival;; std::this_thread::sleep_for(kLockPoll)) {
    const Instant now = io::steady_now();
    const bool late = now - arrival >= wait;
    if (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
      if (errno != EWOULDBLOCK && errno != EINTR) return fail_errno(port::file_errors::failed, path, errno);
      if (late) return fail(revision_errors::locked, "another process changes the configuration now");
      held_at = now;
      continue;
    }
    auto earlier = byte_range(F_WRLCK, 0, place.l_start);
    const bool first = !marked || ::fcntl(lock.get(), F_OFD_GETLK, &earlier) != 0 || earlier.l_type == F_UNLCK;
    if (first || late || now - held_at >= kTurnMax) return lock;
    ::flock(lock.get(), LOCK_UN);
  }
}

}  // namespace

std::string_view name_of(RevisionState state) {
  return kStateNames[static_cast<size_t>(state)];
}

Result<RevisionLog> RevisionLog::open(std::string directory, Duration wait, Features table) {
  if (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST)
    return fail_errno(port::file_errors::failed, directory, errno);
  PH_ASSIGN(Descriptor lock, take_lock(directory + "/lock", wait));
  RevisionLog log = read(std::move(directory));
  log.lock_ = std::move(lock);
  log.features_ = table;
  return log;
}

RevisionLog RevisionLog::read(std::string directory) {
  RevisionLog log(std::move(directory));
  bool loaded = false;
  try {
    loaded = log.load_state();
  } catch (const std::exception& e) {
    log_error("revisions_state_malformed", {{"directory", log.directory_}, {"error", e.what()}});
    log = RevisionLog(log.directory_);
  }
  if (!loaded) log.find_texts();
  if (!log.revisions_.empty()) log.next_ = log.revisions_.back().number + 1;
  return log;
}

/// Returns false if there is no state yet. Throws if it is malformed.
bool RevisionLog::load_state() {
  const auto text = read_file(directory_ + "/state.json", kStateMax);
  if (!text) return false;
  const json::value root = json::parse(*text);
  current_ = root.at("current").to_number<uint64_t>();
  version_ = root.at("version").as_string();
  for (const json::value& row : root.at("revisions").as_array()) {
    Revision r;
    r.number = row.at("revision").to_number<uint64_t>();
    r.applied_at = from_unix_ms(row.at("applied_at_ms").to_number<int64_t>());
    r.readable_from = row.at("version").as_string();
    r.version = row.at(row.as_object().contains("applied_by") ? "applied_by" : "version").as_string();
    r.origin = row.at("origin").as_string();
    r.state = state_named(std::string_view(row.at("state").as_string())).value_or(RevisionState::applied);
    revisions_.push_back(std::move(r));
  }
  if (const json::value& p = root.at("pending"); p.is_object())
    pending_ = PendingChange{p.at("revision").to_number<uint64_t>(), p.at("previous").to_number<uint64_t>(),
                             from_unix_ms(p.at("until_ms").to_number<int64_t>()), moves_in(p.at("moves"))};
  return true;
}

void RevisionLog::find_texts() {
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(directory_, ignored)) {
    const std::string name = entry.path().filename().string();
    uint64_t number = 0;
    const auto [end, failed] = std::from_chars(name.data(), name.data() + name.size(), number);
    if (failed == std::errc() && std::string_view(end) == ".toml")
      revisions_.push_back({number, {}, {}, "found without its state", RevisionState::applied});
  }
  std::ranges::sort(revisions_, {}, &Revision::number);
}

const Revision* RevisionLog::find(uint64_t number) const {
  const auto at = std::ranges::find(revisions_, number, &Revision::number);
  return at == revisions_.end() ? nullptr : &*at;
}

Result<std::string> RevisionLog::text(uint64_t number) const {
  if (!find(number)) return fail(revision_errors::unknown, "there is no revision " + std::to_string(number));
  return io::read_config_text(path_of(number));
}

Result<uint64_t> RevisionLog::add(std::string_view text, Revision revision) {
  revision.number = next_;
  revision.readable_from = readable_from(text, revision.version, features_);
  PH_TRY(remove_file(files_path(next_)));  // of a change that ended before its save()
  PH_TRY(replace_text(next_, text));
  revisions_.push_back(std::move(revision));
  return next_++;
}

Result<> RevisionLog::replace_text(uint64_t number, std::string_view text) {
  return replace_file(path_of(number), text, {0600, ::geteuid(), ::getegid()});
}

Result<> RevisionLog::correct_text(uint64_t number, std::string_view text) {
  PH_ASSIGN(const std::string first, first_text(number));
  PH_TRY(replace_file(first_path(number), first, {0600, ::geteuid(), ::getegid()}));
  return replace_text(number, text);
}

Result<std::string> RevisionLog::first_text(uint64_t number) const {
  const bool corrected = find(number) && ::access(first_path(number).c_str(), F_OK) == 0;
  return corrected ? io::read_config_text(first_path(number)) : text(number);
}

void RevisionLog::set_state(uint64_t number, RevisionState state) {
  for (Revision& r : revisions_)
    if (r.number == number) r.state = state;
}

Result<> RevisionLog::save() {
  std::vector<uint64_t> removed;
  size_t surplus = revisions_.size();
  for (uint64_t bytes = 0; surplus > 0 && revisions_.size() - surplus < kRevisionsMax; --surplus) {
    std::error_code none;
    const uint64_t size = std::filesystem::file_size(files_path(revisions_[surplus - 1].number), none);
    if (!none) bytes += size;
    if (bytes > kRevisionFilesMax) break;
  }
  std::erase_if(revisions_, [&](const Revision& r) {
    const bool used =
        r.number == current_ || (pending_ && (r.number == pending_->previous || r.number == pending_->revision));
    if (removed.size() == surplus || used) return false;
    removed.push_back(r.number);
    return true;
  });
  json::array rows;
  for (const Revision& r : revisions_)
    rows.push_back(json::object{{"revision", r.number},
                                {"applied_at_ms", to_unix_ms(r.applied_at)},
                                {"version", r.readable_from},
                                {"applied_by", r.version},
                                {"origin", r.origin},
                                {"state", name_of(r.state)}});
  json::value pending;
  if (pending_)
    pending = json::object{{"revision", pending_->revision},
                           {"previous", pending_->previous},
                           {"until_ms", to_unix_ms(pending_->until)},
                           {"moves", json_of(pending_->moves)}};
  const json::object root{{"schema", 1},
                          {"current", current_},
                          {"version", version_},
                          {"pending", std::move(pending)},
                          {"revisions", std::move(rows)}};
  PH_TRY(replace_file(directory_ + "/state.json", json::serialize(root), {0600, ::geteuid(), ::getegid()}));
  for (const uint64_t number : removed)
    for (const std::string& path : {path_of(number), files_path(number), first_path(number)}) ::unlink(path.c_str());
  return {};
}

}  // namespace ph::host
