// Backlogs: the queues of sessions that have left this node, as far as they are not in a spool yet (docs/moves.md).
//
// A backlog consists of the entries that the session had in the journal. BacklogSender sends them in small pages. Until
// the last page, the session's forwarding record has the flag `backlog`, and all nodes send its new messages to this
// node, which appends them. So no message overtakes the queue, and none waits for it in memory.
#pragma once

#include <map>

#include "service/cluster/context.h"
#include "service/cluster/moved_queue.h"

namespace ph::cluster {

struct Backlog {
  /// Stands for the cost of an entry when a page is measured in bytes.
  static constexpr uint64_t kEntryBytes = 256;

  MovedQueue rest;     // its stored record
  uint32_t node = 0;   // that gets it
  uint64_t added = 0;  // bytes of appended messages, minus the enlargements of pages for them
};

class Backlogs {
 public:
  explicit Backlogs(Context& context) : context_(context) {}

  /// Errors: of the store.
  Result<> load();

  Backlog& add(const MovedQueue& queue, uint32_t node);
  void save(const Backlog& backlog);
  void erase(uint64_t uid);
  std::map<uint64_t, Backlog>& by_uid() { return by_uid_; }
  bool empty() const { return by_uid_.empty(); }
  bool any_for(uint32_t node) const;

  /// Returns the oldest backlog that a message for the session `latest` still has to pass; no row: there is none.
  /// `stamp`: of a recipient that another node has sent, or 0 for a message that begins its way here.
  Location next(const ClientRows& client, const SessionRow& latest, uint64_t stamp) const;
  /// Returns the same for a new message.
  Location first(const std::string& key, const std::string& owner) const;
  /// Appends a delivery to the backlog of this node that next() has returned.
  void append(uint64_t uid, const broker::Delivery& delivery);

 private:
  bool usable(const SessionRow& record) const;

  Context& context_;
  std::map<uint64_t, Backlog> by_uid_;
};

}  // namespace ph::cluster
