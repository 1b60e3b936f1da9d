// The last close() of a deleted file frees its pages and blocks, which takes about 0.4 s for each GB. With the mount
// option `discard`, the syncs of all other files wait as long. A reader on a loop is often the last user of such a
// file, so a thread of the process takes the descriptor, and shrinks the file in steps, by about 100 MB a second.
//
// The thread closes a file at once if it may not write to it, if another descriptor of it may exist, or if 32 files or
// a sixteenth of the free space wait. If 64 files wait, the caller closes the next one itself.
//
// A file that another program has deleted is never shrunk: a bind mount can still lead to it, and no lease shows that.
#pragma once

#include <atomic>
#include <cstdint>

#include "io/descriptor.h"
#include "io/job_pool.h"

namespace ph::io {

class DeletedFiles {
 public:
  static constexpr off_t kStepBytes = off_t{256} << 10;  // steps of 1 MiB delayed syncs by up to 125 ms

  /// `pause`: between two steps.
  explicit DeletedFiles(Duration pause) : pause_(pause) {}
  /// Closes the remaining files without further steps.
  ~DeletedFiles() { ending_ = true; }

  /// Takes a descriptor of a file that has no name and this size. Threads: any.
  void add(Descriptor reader, off_t size);
  /// Likewise, but leaves the file unchanged.
  void add_unchanged(Descriptor reader);

 private:
  static constexpr size_t kFilesMax = 64;

  void shrink(Descriptor reader, off_t size) const;
  bool has_time(const Descriptor& file) const;

  const Duration pause_;
  std::atomic<bool> ending_ = false;
  std::atomic<uint64_t> waiting_bytes_ = 0;
  IoJobPool thread_{1, 2 * kFilesMax, "posthouse-close"};  // one source fills half of the queue
};

/// Closes a descriptor that was opened for reading. A large deleted file goes to the DeletedFiles of the process.
/// Threads: any.
void close_reader(Descriptor file);
/// Likewise for a file of another program. It is shrunk only if note_deletion() was called for it on this thread.
void close_foreign_reader(Descriptor file);
/// Call before this process deletes an entry of `directory`. Only the latest call of each thread counts.
void note_deletion(int directory, const char* name);

}  // namespace ph::io
