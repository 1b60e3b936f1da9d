// IoWatcher: port::Watcher with inotify, on one loop. The events of one read are reported together, each (directory,
// name) once; they are only hints. A watch ends when its directory is removed, which is reported once with an empty
// name.
//
// A write counts for each name that its file has had in the last seconds, because the receiver of the events may not
// have found the file under its new name. Writes to a file that was created in that time count for no name.
//
// Limits: kWatchBytes of events per loop iteration; the kernel's queue (fs.inotify.max_queued_events), whose overflow
// is reported as an event; the kernel's number of watches, beyond which add() fails.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "io/loop.h"
#include "port/files.h"

namespace ph::io {

class InputWatch;

inline constexpr size_t kWatchBytes = 64 * 1024;

class IoWatcher final : public port::Watcher {
 public:
  /// `watch` is called on the loop, never from inside add() or remove().
  static Result<std::unique_ptr<IoWatcher>> make(IoLoop& loop, port::WatchFn watch);
  ~IoWatcher() override;

  /// Adding a directory again is allowed and renews a watch that ended.
  Result<> add(const std::string& directory) override;
  void remove(const std::string& directory) override;

  /// The two steps of add(). The first one can wait for a file share, and any thread may take it. It returns the watch.
  static Result<int> add_to_kernel(int descriptor, const std::string& directory);
  void note_added(int watch, const std::string& directory);
  int descriptor() const;

 private:
  using Entry = std::pair<int, std::string>;  // a watch, and a name in its directory
  /// How a file has got its present name.
  struct Arrival {
    std::vector<Entry> names_before;
    bool created = false;
    uint64_t in_read = 0;
    Instant at{};
  };

  IoWatcher(LoopState& loop, int descriptor, port::WatchFn watch);
  /// Removes `directory` from every watch but `except`; a watch without names ends.
  void remove_name(const std::string& directory, int except);
  void read_events();
  std::vector<Entry> written_by(uint32_t mask, uint32_t cookie, const Entry& entry);
  void forget_old_arrivals();

  std::unique_ptr<InputWatch> inotify_;
  port::WatchFn watch_;
  std::map<int, std::vector<std::string>> names_;  // watch -> directories as given
  std::map<Entry, Arrival> arrivals_;
  uint32_t move_cookie_ = 0;  // of the last rename
  Arrival moving_;            // the past of its file
  uint64_t reads_ = 0;
  Instant read_at_{};
  Instant swept_at_{};
};

}  // namespace ph::io
