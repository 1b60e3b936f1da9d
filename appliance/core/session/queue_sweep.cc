#include "core/session/queue_sweep.h"

#include <algorithm>

namespace ph::session {
namespace {

constexpr size_t kSweptMessages = 256;  // of one page
constexpr size_t kSweptBytes = 256UL * 1024;

}  // namespace

bool QueueSweep::may_have_commands() const {
  return session_.shared_.commands || (session_.stored_.unsure && !session_.shared_.searched);
}

void QueueSweep::note_no_commands() {
  if (session_.in_flight() > 0) return;  // those entries were not offered, and may return to the queue
  session_.shared_.commands = false;
  session_.shared_.searched = true;
}

/// The record of a session limits only the entries in flight. A device that acknowledges faster than the disk gets
/// further ones, and after a crash they look as if they had waited.
bool QueueSweep::doubtful(const KeptEntry& entry) const {
  return entry.message && entry.message->command && entry.sequence != 0 &&
         entry.sequence < session_.shared_.doubtful_below;
}

/// The store has the entry until this turn is on disk. A reader that found it there would remove it a second time, so
/// readers wait for `quiet`. Session::drop_stored() does so only without `unsent`.
void QueueSweep::remove(const KeptEntry& entry) {
  if (entry.sequence == 0) return;
  session_.keeper().remove(session_.uid_, entry.sequence, entry.message->number, entry.message->bytes());
  session_.keeper().touch(session_);
  session_.stored_.quiet = session_.keeper().turn();
  session_.stored_.unsent = 0;
}

size_t QueueSweep::resident(const Judge& judge) {
  Ring<Session::Entry>& queue = session_.mqueue_;
  const size_t count = queue.size();
  for (size_t left = count; left > 0; --left) {  // one rotation keeps the order
    Session::Entry entry = std::move(queue.front());
    queue.pop_front();
    if (!entry.message || !judge(entry, entry.sent)) {
      queue.push_back(std::move(entry));
      continue;
    }
    session_.mqueue_bytes_ -= entry.message->bytes();
    if (entry.qos == 0) --session_.mqueue_qos0_;
    remove(entry);
  }
  session_.charge();
  return count;
}

QueueSweep::Step QueueSweep::stored(uint64_t from, const Judge& judge) {
  Session::Stored& rest = session_.stored_;
  if (rest.empty()) return {.next = from, .end = true};
  Keeper& keeper = session_.keeper();
  SharedBacklog backlog(session_);
  const bool written = keeper.durable(rest.turn);
  const bool counts_sent = session_.maybe_sent_ > 0 && rest.unsent == 0;  // find_unsent() needs all of them on disk
  if (!keeper.durable(rest.quiet) || (counts_sent && !written) || backlog.returning() || !backlog.find_unsent())
    return {.next = from};
  const uint64_t unsent = session_.maybe_sent_ > 0 ? rest.unsent : 0;
  const KeptPage page = keeper.load(session_.uid_, std::max(from, rest.first), kSweptMessages, kSweptBytes, {});
  if (page.failed) return {.next = from};
  Step out{.next = page.next, .end = page.end, .more_later = !written};
  for (const KeptEntry& entry : page.entries) {
    out.work += 1 + bytes_of(entry.message) / 1024;
    const bool sent = entry.sequence < unsent;
    if (!entry.message || !judge(entry, sent)) continue;
    if (sent) --session_.maybe_sent_;
    size_t& bytes = sent ? session_.flight_bytes_ : rest.bytes;
    bytes -= std::min(bytes, entry.message->bytes());
    rest.take_one(session_.context_->book);
    remove(entry);
  }
  session_.charge();
  return out;
}

}  // namespace ph::session
