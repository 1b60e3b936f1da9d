// QueueSweep: a view of a session's queue that removes entries from any place in it. A session itself looks only at the
// entry that it sends next, so without this an expiry would stay unnoticed for as long as the client is away.
#pragma once

#include <cstdint>
#include <functional>

#include "core/session/session.h"

namespace ph::session {

class QueueSweep {
 public:
  /// Returns true to remove the entry, whose drop it has then recorded in the book of the sessions. It must not call
  /// the session. `sent`: the client may have the message.
  using Judge = std::function<bool(const KeptEntry& entry, bool sent)>;

  struct Step {
    uint64_t next = 0;  // `from` of the next step
    size_t work = 0;    // entries and kilobytes that were read
    bool end = false;
    bool more_later = false;  // entries behind the end are still on their way to the disk
  };

  explicit QueueSweep(Session& session) : session_(session) {}

  /// Returns true if the queue has had a message with Message::command, or is from the store and was not searched yet.
  bool may_have_commands() const;
  /// Call when a whole pass has found no such message.
  void note_no_commands();
  /// Returns true for a command that counts as unsent, although its device may have got it before a crash.
  bool doubtful(const KeptEntry& entry) const;
  /// Offers the waiting entries in memory, and returns their number.
  size_t resident(const Judge& judge);
  /// Offers one page of the entries in the store. It makes no progress while earlier changes wait for the disk.
  Step stored(uint64_t from, const Judge& judge);

 private:
  void remove(const KeptEntry& entry);

  Session& session_;
};

}  // namespace ph::session
