// SeenEvents: the events that this node has stored, by their identity (origin, ingress stream, positions) and
// independent of the link, so that an event that arrives on two paths is stored once. Owned by the event plane's loop;
// the intake uses it before it stores a block, the tap before it stores a message that a sink published.
//
// Events are recorded per scope: the route that takes the event, with the category where that tells targets
// apart, since an event that matched two routes of its origin is meant to arrive under both.
//
// A mark counts at once, so that two copies in one group commit are one, and is durable with the group that holds the
// event: put() adds it to that batch. A group that failed takes its marks back: undo().
//
// Records cannot be deleted when all paths are settled, because no sender can determine that: a relay has no
// information about the events of others. A mark is therefore kept for at least kKeepFor, as long as a receiver keeps
// the state of a silent stream, or until kPagesMax further pages were begun. Afterwards the event counts as new: if it
// is older than that and arrives again, it is stored twice, but never lost. docs/event_identity.md.
//
// Store entries, prefix d/ (integers big-endian in keys so that they sort):
//   d/state            u8 version 1, varint generation, varint time it began (Unix seconds); then optionally
//                      varint number of generations that ended early because they had kPagesMax pages,
//                      varint time of the last such end, varint time when the generation before began
//                      (Unix seconds); then optionally varint number of routes, each: sized name, varint generation
//                      in which it was removed, or 0; then optionally varint era, varint bytes of that era
//   d/p/<u64 generation><u64 hash of scope><16 origin><u64 stream><u64 page>   u8 version 1, RangeSet,
//                      optionally PageSamples, which older releases ignore
//                      A page with parts begins with u8 2, varint end of the positions in its parts
//   <key of a page><u16 part>   u8 version 1, RangeSet
//   d/p/<u64 generation><store key of a closed hop stream>   varint end, u32 fingerprint of its checkpoint
//   d/p/<u64 2^63 + era><name of a page, as above><u16 2^15 + slice>   u8 version 1, empty RangeSet, PageSamples
// A page is 2^24 positions of a stream of lines, whose positions are bytes, or 4096 of a stream of messages. A page is
// looked for in the generation of now and the one before, and written in the one of now. An entry with a newer version
// is an error at load(): this node was downgraded. Of an event that covers more than two pages, the first two count.
//
// Each commit writes its pages whole. A node that gets every second line of a stream would write longer and longer
// pages, so a page with kPageRanges puts further small ranges into parts: entries of their
// own for 2^15 bytes or 256 messages.
//
// A page keeps few samples of its older events. So each slice of 2^12 bytes or 16 messages also has *recent samples*:
// of each message, and of the first lines and the last line of each block. They have eras instead of generations. An
// era ends with its generation or at kSeenEraBytes, and two are kept.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/limits.h"
#include "base/result.h"
#include "codec/event/block.h"
#include "core/link/range_set.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/page_samples.h"
#include "store/commit/committer.h"

namespace ph::relay {

inline constexpr uint64_t kSeenEraBytes = 32 << 20;  // three million samples

/// Returns the position of the block's event that ends at `end`; that of its first one if none ends there.
uint64_t last_event_before(const event::Block& block, uint64_t end);

class SeenEvents {
 public:
  static constexpr Duration kKeepFor = limits::kStreamTtl;
  static constexpr size_t kPagesMax = 250'000;  // a generation; two are kept, 20 to 70 MB each on disk
  static constexpr size_t kCachedMax = 8192;    // pages in memory; more only while more are being written
  static constexpr Duration kCachedFor = std::chrono::seconds(30);  // after their last use
  static constexpr size_t kPageRanges = 32;
  /// Maximum ranges of a page. Further events of the page are not marked: they are stored twice if they arrive on two
  /// paths.
  static constexpr size_t kPageRangesMax = 1 << 16;

  /// Marks of one group commit.
  class Marks {
   public:
    bool empty() const { return list_.empty(); }

   private:
    friend class SeenEvents;
    struct Mark {
      const std::string* page = nullptr;  // its key in the cache, where the mark pins it
      link::Range range;
    };
    std::vector<Mark> list_;
  };

  SeenEvents(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer, size_t pages_max = kPagesMax,
             uint64_t era_bytes_max = kSeenEraBytes);
  ~SeenEvents();
  /// Errors: of the store, relay.seen_newer.
  Result<> load();
  /// Sets the configured routes. Call it once, after load().
  void set_routes(const std::vector<std::string>& names);
  /// Returns the routes that were removed or renamed, and whose marks may still exist; the latest eight, newest first.
  std::vector<std::string> former_routes() const;

  /// Returns the parts of the positions that are new in the scope, ascending. If the store cannot be read, all are new:
  /// a duplicate is better than a loss.
  std::vector<link::Range> unseen(std::string_view scope, event::BlockKind kind, const event::EventId& id);
  /// Marks the events. Pass `marks` to put(), and then to durable() or undo().
  void mark(std::string_view scope, event::BlockKind kind, const event::EventId& id, Marks& marks,
            const event::Block* sample = nullptr) {
    mark(scope, kind, id, marks, std::span(sample, sample ? 1 : 0));
  }
  /// `blocks` have the events of `id`, in order, and give the samples. If there are several, all must be unseen().
  void mark(std::string_view scope, event::BlockKind kind, const event::EventId& id, Marks& marks,
            std::span<const event::Block> blocks);
  /// Returns true if other events may have been marked under the id of this block.
  bool contests(std::string_view scope, const event::Block& block, Marks& marks);
  /// The samples for a block that contests() has accepted.
  struct Evidence {
    std::optional<uint64_t> same{};  // the position of its last event that has a sample
    bool more = false;               // samples of later events exist
  };
  /// Adds the samples of a scope. `last_known`: the position of the last event of the block that is marked.
  void add_evidence(std::string_view scope, const event::Block& block, uint64_t last_known, Evidence& to);
  void put(const Marks& marks, port::WriteBatch& to);
  void durable(const Marks& marks);
  void undo(const Marks& marks);

  /// Keeps the checkpoint of a closed stream as long as the marks of its events: a rollback can bring its file back.
  void put_closed(const link::StreamKey& stream, link::Checkpoint checkpoint, port::WriteBatch& to);
  link::Checkpoint closed(const link::StreamKey& stream) const;

  /// Return the pages of this generation, the cached pages, and how many generations ended because of kPagesMax instead
  /// of their age.
  size_t pages() const { return pages_; }
  size_t cached() const { return cache_.pages.size(); }
  uint64_t ended_early() const { return ended_early_; }
  /// Returns the present minimum time for which identities are kept if it is less than kKeepFor, for an alarm; for
  /// kKeepFor after the last early end.
  std::optional<Duration> short_memory() const;

 private:
  struct Page {
    link::RangeSet ranges;
    PageSamples samples;
    uint64_t parts_end = 0;  // its parts have no later position
    size_t era_bytes = 0;    // of a slice: the size of its entry in this era
    Instant used{};
    size_t pending = 0;                             // marks that are neither durable nor undone
    bool stored = false;                            // in this generation
    uint64_t put_in = 0;                            // the latest call of put() that has written it
    std::list<const std::string*>::iterator place;  // in cache_.idle while pending == 0, otherwise in cache_.pinned
  };
  struct Era {
    uint64_t bytes_max = 0;
    uint64_t number = 1;
    uint64_t bytes = 0;
    uint64_t bytes_stored = 0;  // in d/state
    std::string swept{};        // sweep() removed all slices below this key
  };
  struct Route {
    std::string name;
    uint64_t removed_in = 0;  // generation; 0: it is configured
    bool operator==(const Route&) const = default;
  };
  using Pages = std::unordered_map<std::string, Page>;

  template <class Visit>
  void for_each_page(std::string_view scope, event::BlockKind kind, const event::EventId& id, Visit visit);
  template <class Visit>
  void for_each_part(Pages::value_type& whole, event::BlockKind kind, link::Range range, Visit visit);
  std::vector<link::Range> missing(Pages::value_type& whole, event::BlockKind kind, link::Range range);
  bool belongs_in_parts(const Page& whole, event::BlockKind kind, link::Range range) const;
  void keep_recent(std::string_view scope, std::span<const event::Block> blocks, uint64_t known_end, Marks& marks);
  template <class Visit>
  void for_each_slice(std::string_view scope, const event::Block& block, Visit visit);
  bool recent_differs(std::string_view scope, const event::Block& block);
  Pages::iterator page(const std::string& name, bool may_be_stored = true);
  Pages::iterator add_page(const std::string& name);
  void pin(Page& page);
  void note(Pages::value_type& entry, link::Range range, Marks& marks);
  void unpin(const std::string& name);
  void evict();
  std::string key(uint64_t generation, std::string_view name) const;
  void next_generation(bool early);
  void next_era();
  std::string encode_state() const;
  void sweep();
  void remove_below(const std::string& end, std::string& from, port::WriteBatch& entries);

  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  const size_t pages_max_;
  uint64_t generation_ = 1;
  Era era_;
  WallTime began_{};
  bool state_due_ = true;  // not in the store yet
  std::vector<Route> routes_;
  size_t pages_ = 0;
  size_t closed_ = 0;  // checkpoints of this generation; they have the limit of the pages
  uint64_t ended_early_ = 0;
  WallTime last_early_{};
  WallTime before_began_{};  // the previous generation, which is also searched
  struct Cache {
    Pages pages;                           // by name: the key behind the generation
    std::list<const std::string*> idle;    // pages without pending marks, least recently used first: these are evicted
    std::list<const std::string*> pinned;  // all others
    // A new slice begins with every 16th message. It takes over the memory of an evicted one.
    std::vector<Pages::node_type> spare_pages;
    std::list<const std::string*> spare_places;  // one for each of them
    uint64_t puts = 0;                           // calls of put()
  } cache_;
  std::string swept_;  // sweep() removed everything below this key
  std::unique_ptr<port::Timer> sweep_timer_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
