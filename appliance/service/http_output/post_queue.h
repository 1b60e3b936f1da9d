// PostQueue: the events of one source for an HttpUpstream. Forms batches of them, and moves the source's cursor when
// batches are finished. Event plane's loop.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "core/delivery/batch_queue.h"
#include "core/http_output/format.h"
#include "port/event_source.h"
#include "port/loop.h"

namespace ph::relay {

/// Returns the key of the store entry with the boundaries of a batch, and the prefix of these keys.
std::string post_key(std::string_view upstream, uint64_t number);
std::string post_prefix(std::string_view upstream);

class PostQueue {
 public:
  static constexpr size_t kPullBytes = 256 * 1024;

  struct Options {
    std::string upstream;
    post::Format format = post::Format::lines;
    bool json = false;  // MQTT messages become JSON documents
    size_t batch_bytes = 0;
    Duration batch_interval{};
  };
  PostQueue(Options options, port::EventSource& source, port::Loop& loop);
  ~PostQueue();
  PostQueue(const PostQueue&) = delete;
  PostQueue& operator=(const PostQueue&) = delete;

  /// `ready` runs when pull() may have events again.
  void start(std::function<void()> ready);
  /// Continues with a batch of an earlier run.
  void restore(post::Batch batch) { batches_.restore(std::move(batch), loop_.now()); }
  /// Takes events from the source. Returns false if it has none, or if there is no room.
  bool pull();
  /// Returns the next batch with events; null if none is complete.
  post::Batch* take();
  /// Registers the streams of a batch with the source. Returns false if they are registered already; otherwise call
  /// persist_now() and wait for it before their events are sent.
  bool use_streams(const post::Batch& batch);
  /// Returns the number of batches that were taken and not finished.
  size_t taken() const { return taken_; }
  size_t unsettled() const { return batches_.unsettled(); }
  /// Ends a batch whose events are all accepted or rejected.
  void finish(post::Batch& batch);
  /// Notes that a server may have the events of a batch. finish() includes this.
  void note_sent(const post::Batch& batch);
  /// Reports the events behind such batches to the source, at a stop.
  void report_unsent();
  /// Returns the removal of store entries that are not needed any more.
  port::WriteBatch take_obsolete() { return std::exchange(obsolete_, {}); }

  port::EventSource& source() const { return source_; }
  Instant due() const { return batches_.due(); }
  uint64_t events() const { return batches_.events(); }
  uint64_t bytes() const { return batches_.bytes(); }

 private:
  void unpack(const port::Batch& batch);
  void settle();
  void persist();

  const Options options_;
  port::EventSource& source_;
  port::Loop& loop_;
  post::BatchQueue batches_;
  bool has_more_ = true;
  bool stalled_ = false;  // the source has events, but there was no room at the last pull()
  size_t taken_ = 0;
  std::set<StreamId> used_;              // streams for which will_use() was called
  std::map<StreamId, uint64_t> unsent_;  // first position that no server has got in this run
  port::WriteBatch settled_;             // removes the entries of settled batches, once the cursor is durable
  port::WriteBatch obsolete_;
  bool persisting_ = false;
  bool persist_again_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
