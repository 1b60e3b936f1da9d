#include "io/inotify.h"

#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>

#include "io/clock.h"
#include "io/input_watch.h"
#include "io/posix_files.h"

namespace ph::io {
namespace {

constexpr uint32_t kEvents = IN_CREATE | IN_MODIFY | IN_CLOSE_WRITE | IN_MOVED_FROM | IN_MOVED_TO | IN_DELETE |
                             IN_DELETE_SELF | IN_MOVE_SELF | IN_ONLYDIR | IN_EXCL_UNLINK;
constexpr Duration kArrivalKept = std::chrono::seconds(15);  // and at most twice as long
constexpr size_t kArrivalsMax = 20'000;  // further files count as if they had always had their names
constexpr size_t kNamesBeforeMax = 8;

}  // namespace

IoWatcher::IoWatcher(LoopState& loop, int descriptor, port::WatchFn watch)
    : inotify_(std::make_unique<InputWatch>(loop, Descriptor(descriptor), [this] { read_events(); })),
      watch_(std::move(watch)) {}

IoWatcher::~IoWatcher() = default;

Result<> IoWatcher::add(const std::string& directory) {
  PH_ASSIGN(const int watch, add_to_kernel(descriptor(), directory));
  note_added(watch, directory);
  return {};
}

int IoWatcher::descriptor() const {
  return inotify_->descriptor();
}

Result<int> IoWatcher::add_to_kernel(int descriptor, const std::string& directory) {
  const int watch = ::inotify_add_watch(descriptor, directory.c_str(), kEvents);
  if (watch < 0 && errno == ENOSPC)
    return fail(port::file_errors::failed, directory + ": no inotify watches left (fs.inotify.max_user_watches)",
                ENOSPC);
  if (watch < 0) return file_error(directory, errno);
  return watch;
}

void IoWatcher::note_added(int watch, const std::string& directory) {
  remove_name(directory, watch);
  auto& names = names_[watch];  // several names when a link leads to a directory that is watched already
  if (std::ranges::find(names, directory) == names.end()) names.push_back(directory);
}

void IoWatcher::remove_name(const std::string& directory, int except) {
  for (auto it = names_.begin(); it != names_.end();) {
    auto current = it++;
    if (current->first == except || std::erase(current->second, directory) == 0) continue;
    if (!current->second.empty()) continue;
    (void)::inotify_rm_watch(inotify_->descriptor(), current->first);
    names_.erase(current);
  }
}

void IoWatcher::read_events() {
  alignas(inotify_event) char buffer[kWatchBytes];
  ssize_t size = ::read(inotify_->descriptor(), buffer, sizeof buffer);
  if (size <= 0) return;
  std::vector<port::Watcher::Event> events;
  std::map<Entry, std::pair<size_t, size_t>> reported;  // their part of `events`
  const auto report = [&](const Entry& entry, bool written) {
    const auto directories = names_.find(entry.first);
    if (directories == names_.end()) return;
    const auto [part, added] = reported.try_emplace(entry, events.size(), events.size() + directories->second.size());
    if (added)
      for (const auto& directory : directories->second) events.push_back({directory, entry.second});
    for (size_t i = part->second.first; i < part->second.second; ++i) events[i].written |= written;
  };
  ++reads_;
  forget_old_arrivals();
  for (ssize_t at = 0; at < size;) {
    inotify_event event;
    std::memcpy(&event, buffer + at, sizeof event);
    const char* text = buffer + at + sizeof event;
    std::string_view name(text, event.len ? ::strnlen(text, event.len) : 0);
    at += static_cast<ssize_t>(sizeof event + event.len);
    if (event.mask & IN_Q_OVERFLOW) {
      events.push_back({"", "", true});
      continue;
    }
    auto found = names_.find(event.wd);
    if (found == names_.end()) continue;  // of a watch that was removed
    bool gone = (event.mask & (IN_IGNORED | IN_UNMOUNT | IN_DELETE_SELF | IN_MOVE_SELF)) != 0;
    if (gone) name = {};
    const Entry entry(event.wd, name);
    report(entry, false);
    for (const Entry& written : written_by(event.mask, event.cookie, entry)) report(written, true);
    if (gone) {
      // A directory that was moved would be followed under its old name: the watch ends here too.
      if (event.mask & IN_MOVE_SELF) (void)::inotify_rm_watch(inotify_->descriptor(), event.wd);
      names_.erase(found);
    }
  }
  if (!events.empty()) watch_(events);
}

/// Follows a file through its renames. Returns the names for which the event counts as a write.
std::vector<IoWatcher::Entry> IoWatcher::written_by(uint32_t mask, uint32_t cookie, const Entry& entry) {
  const auto known = arrivals_.find(entry);
  Arrival arrival = known == arrivals_.end() ? Arrival{} : known->second;
  if (mask & IN_MODIFY) {
    if (arrival.created) return {};
    // Before this read, another file had a name that was taken during it.
    if (arrival.in_read != reads_) arrival.names_before.push_back(entry);
    return std::move(arrival.names_before);
  }
  if (!(mask & (IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO))) return {};
  if (known != arrivals_.end()) arrivals_.erase(known);
  if (mask & IN_MOVED_FROM) {
    if (arrival.in_read != reads_ && arrival.names_before.size() < kNamesBeforeMax)
      arrival.names_before.push_back(entry);
    move_cookie_ = cookie;
    moving_ = std::move(arrival);
  } else if (!(mask & IN_DELETE) && arrivals_.size() < kArrivalsMax) {
    const bool renamed = (mask & IN_MOVED_TO) && move_cookie_ == cookie;
    Arrival& now = arrivals_[entry] = renamed ? std::move(moving_) : Arrival{.created = (mask & IN_CREATE) != 0};
    now.in_read = reads_;
    if (!now.created || !renamed) now.at = read_at_;
  }
  return {};
}

void IoWatcher::forget_old_arrivals() {
  read_at_ = steady_now();
  if (read_at_ - swept_at_ < kArrivalKept) return;
  swept_at_ = read_at_;
  std::erase_if(arrivals_, [this](const auto& entry) { return read_at_ - entry.second.at >= kArrivalKept; });
}

void IoWatcher::remove(const std::string& directory) {
  remove_name(directory, -1);
}

Result<std::unique_ptr<IoWatcher>> IoWatcher::make(IoLoop& loop, port::WatchFn watch) {
  const int descriptor = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
  if (descriptor < 0) return file_error("inotify", errno);
  std::unique_ptr<IoWatcher> watcher(new IoWatcher(loop.state(), descriptor, std::move(watch)));
  if (const int os_error = watcher->inotify_->start(); os_error != 0) return file_error("inotify", os_error);
  return watcher;
}

}  // namespace ph::io
