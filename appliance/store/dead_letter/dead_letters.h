// Dead letters on disk: <data_dir>/dead-letters/<route>.log, appended and synced before a cursor passes their events.
// Written by the disk thread (port/dead_letters.h), read by the CLI, also while the daemon runs.
//
// A file is a run of frames, integers little-endian:
//   0  4  magic "DLT1"
//   4  4  CRC-32C of bytes 8 .. 12 + size
//   8  4  size of the body
//  12     body: a letter as port::encode() gives it; its first byte is its version. A newer one is listed as such,
//  skipped
// Damaged bytes between whole frames are skipped: the reader searches for the next magic with a valid CRC.
//
// A file that reached kFileBytes, or that could not be written or synced, is renamed to <route>.log.<n>, n growing.
// Only the operator removes letters. Their limit is the disk: if `admit` refuses them, their sources wait.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "port/dead_letters.h"
#include "port/files.h"

namespace ph::dead_letter {

inline constexpr uint64_t kFileBytes = 16ull << 20;
inline constexpr size_t kRecentMax = 1024;  // letters per route that are compared to detect repeated ones

class DeadLetterFiles final : public port::DeadLetters {
 public:
  /// Returns an error if the disk has no space for so many bytes of dead letters.
  using Admit = std::function<Result<>(uint64_t growth)>;

  /// `directory`: <data_dir>/dead-letters, created with the first letter. Use all members without the note "Any thread"
  /// only on the disk thread. Without `admit` only the disk itself limits the letters.
  DeadLetterFiles(std::string directory, port::Files& files, uint64_t file_bytes = kFileBytes, Admit admit = {});
  ~DeadLetterFiles() override;

  /// Errors: file.*, dead_letter.bad_route if the route's name cannot be a file name.
  Result<> append(const std::vector<port::DeadLetter>& letters) override;
  /// Removes the letters with these ids (letter_id) durably: replaces each file that has one by rename. Keeps bytes
  /// that belong to no whole frame. Ignores unknown ids. Reads the files from the oldest one on, and stops a little
  /// after the last of the letters. Errors: file.*
  Result<> forget(const std::string& route, const std::set<std::string>& ids);
  /// Any thread. Returns true if the latest letters were refused because of missing space; their sources retry.
  bool waiting() const { return waiting_.load(std::memory_order_relaxed); }
  /// Counts the letters of one file from an earlier run. Returns false if all files are counted. A route can have
  /// gigabytes of them, so other work of the disk thread should run between the calls.
  bool count_next_file();
  /// Any thread. Returns true once count_next_file() has found no further file.
  bool counted() const { return counted_; }
  /// Any thread. Returns the number of letters in the counted files, by route.
  std::map<std::string, uint64_t> letters() const;

 private:
  struct Route;
  /// The letters of a route, in a list that other threads can read while it grows.
  struct Total {
    std::string route;
    const Total* older = nullptr;
    std::atomic<uint64_t> letters = 0;
  };
  Result<Route*> open(const std::string& route);
  Result<> write(const std::string& name, Route& route, ByteView frames, uint64_t letters);
  Result<uint64_t> forget_in(const std::string& name, const std::set<std::string>& ids, std::set<std::string>& found);
  Result<> replace(const std::string& name, ByteView frames);
  Result<> rotate(const std::string& name, Route& route);
  uint64_t letters_in(const std::string& path);
  void count_file(const std::string& name);
  void set_count(const std::string& name, uint64_t letters);
  void count_added(const std::string& name, uint64_t letters);
  std::string path(const std::string& route) const { return directory_ + "/" + route + ".log"; }

  std::string directory_;
  port::Files& files_;
  uint64_t file_bytes_;
  Admit admit_;
  std::atomic<bool> waiting_ = false;
  std::atomic<bool> counted_ = false;
  std::map<std::string, Route> routes_;
  std::map<std::string, Total> totals_;  // by route; never removed
  std::atomic<const Total*> newest_total_ = nullptr;
  std::map<std::string, uint64_t> counts_;  // letters by the name of their file
};

/// Returns the id of a letter: 16 hex digits, a hash of its route, target, stream and positions.
std::string letter_id(const port::DeadLetter& letter);

/// A letter in a file.
struct Found {
  std::string file;
  uint64_t offset = 0;
  port::DeadLetter letter;
  bool newer_version = false;  // `letter` is empty
};

/// Visits the letters of a route, oldest first, until `visit` returns false. Returns the number of bytes that belong to
/// no whole frame. Errors: file.*. A route without letters is no error.
Result<uint64_t> for_each_letter(port::Files& files, const std::string& directory, const std::string& route,
                                 const std::function<bool(const Found&)>& visit);

/// Returns the routes that have dead letters, sorted.
Result<std::vector<std::string>> routes_with_letters(port::Files& files, const std::string& directory);

/// Visits the whole frames in `bytes` with their offsets. Returns the number of bytes that belong to none. Pure.
uint64_t scan_frames(const Slice& bytes, const std::function<bool(uint64_t offset, const Slice& body)>& visit);

namespace errors {
inline constexpr ErrorCode bad_route{"dead_letter.bad_route"};
}

}  // namespace ph::dead_letter
