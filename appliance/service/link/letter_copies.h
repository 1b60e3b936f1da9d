// LetterCopies: the second copy of events that have become dead letters at a receiver (core/link/docs/far_owed.md).
// Owned by an Upstream, on the event plane's loop.
//
// Far acknowledgements pass through it on their way to the sources. It first copies the dead letters among their
// positions, so a source can free all its events, and a letter keeps only its own bytes. If it has no room, it holds
// the far acknowledgement of the letter back instead, and the source keeps its spare copy.
//
// To the FarCheck, the copies of a hop stream are a stream of their own, letter_stream(). The receiver owes it until an
// operator has retried or dropped the letters. If nobody owes it, the Resender reads it from this source.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "codec/link/frames.h"
#include "core/link/range_set.h"
#include "port/dead_letters.h"
#include "port/event_source.h"
#include "port/loop.h"
#include "service/link/letter_store.h"

namespace ph::relay {

class LetterCopies final : public port::EventSource {
 public:
  static constexpr uint64_t kBytesMax = 64 << 20;
  static constexpr uint64_t kShareOfDisk = 16;  // of the spare space; copies are given up at twice that share
  static constexpr size_t kBatchesMax = 1 << 14;
  static constexpr size_t kBatchBytes = 256 << 10;
  static constexpr size_t kRangesMax = 256;       // without a copy, of a stream; then the last one grows
  static constexpr size_t kStreamsMax = 100'000;  // with letters that wait for a far acknowledgement
  static constexpr Duration kLookEvery = std::chrono::seconds(10);

  struct Options {
    std::string upstream;
    std::vector<port::EventSource*> sources;
    std::function<uint64_t()> spare_disk = [] { return uint64_t{0}; };  // bytes that events do not need
    /// Makes a dead letter of this node, and runs the task if it is durable.
    std::function<void(port::DeadLetter, port::Task)> set_aside = [](const port::DeadLetter&, port::Task) {};
  };
  LetterCopies(Options options, port::Loop& loop);
  /// Errors: of reading the store.
  Result<> load(port::KeyedStore& store);

  /// A receiver has these positions of `hop_stream` as dead letters. `stream` is their stream at the source.
  void note(StreamId hop_stream, StreamId stream, const std::vector<link::Span>& dead);
  /// Both call the function of the source with that name, for the positions that it need not keep.
  void pass_far_advanced(port::EventSource& source, StreamId stream, uint64_t far);
  void pass_far_ahead(port::EventSource& source, StreamId stream, link::Range range);
  /// A source has closed its stream.
  void closed(StreamId stream);

  /// Returns the positions that a receiver must owe, by letter_stream().
  std::map<StreamId, link::RangeSet> waits() const;
  /// These positions have reached the end of their path. Ignores streams that are not in waits().
  void reached(StreamId letters, link::Range range);
  uint64_t bytes() const { return store_.bytes(); }
  /// Returns how often the copies of some letters were given up since the start.
  uint64_t given_up() const { return given_up_; }

  // --- port::EventSource, for the Resender
  const std::string& route() const override { return route_; }
  const std::string& target() const override { return options_.upstream; }
  bool wants_far() const override { return true; }
  bool awaits_far() const override { return false; }
  std::vector<port::OpenStream> open_streams() override { return {}; }
  port::Pulled next(size_t) override { return port::Empty{}; }
  void on_ready(port::Task) override {}
  void will_use(StreamId, const std::string&, port::Task durable) override { durable(); }
  void advanced(StreamId, uint64_t, uint64_t, uint64_t) override {}
  port::WriteBatch advance_entries(StreamId, uint64_t, uint64_t) override { return {}; }
  void far_advanced(StreamId, uint64_t) override {}
  void far_ahead(StreamId letters, uint64_t first, uint64_t last) override;
  void rejected(StreamId letters, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void renew(StreamId) override {}
  std::optional<port::Batch> read_again(StreamId letters, uint64_t from, uint64_t until, size_t bytes_max) override;
  void on_closed(std::move_only_function<void(StreamId)>) override {}
  port::TargetCounters counters() const override { return {}; }

 private:
  /// The dead letters of one hop stream.
  struct Letters {
    std::string route;
    link::RangeSet positions;
    link::RangeSet uncopied;  // a part of `positions`, which the source still keeps
    port::EventSource* source = nullptr;
    StreamId stream;  // of the source
  };
  /// A stream of a source whose far acknowledgements cannot pass at once.
  struct Passage {
    std::map<StreamId, link::RangeSet> noted;  // and not far yet, by letter_stream()
    std::set<StreamId> holders;                // Letters with uncopied positions
    uint64_t far = 0;
  };
  void pass(port::EventSource& source, StreamId stream, link::Range range);
  void keep(StreamId id, Letters& letters, link::Range range);
  uint64_t copy(StreamId id, Letters& letters, link::Range range);
  void tell(port::EventSource& source, StreamId stream, link::Range range);
  void look();
  void look_later();

  const Options options_;
  port::Loop& loop_;
  LetterStore store_;
  std::map<StreamId, Letters> letters_;   // by letter_stream()
  std::map<StreamId, Passage> passages_;  // by the stream of the source
  std::string route_;                     // of the latest read_again()
  uint64_t given_up_ = 0;
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
