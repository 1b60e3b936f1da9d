#include "service/tally/target_totals.h"

#include <algorithm>

namespace ph::tally {
namespace {

void add_heads(std::vector<Head>& to, const std::vector<Head>& more) {
  for (const Head& head : more)
    if (to.size() < kHeadsMax) to.push_back(head);
}

void add_waiting(TargetTotals& to, const Book& book, const Entry& entry, const Flow& flow) {
  uint64_t queued = entry.in_flight;
  if (const Entry* const appended = book.source.log ? book.source.log->find(flow) : nullptr) {
    queued = book.source.removed ? 0 : excess((*appended)[Count::taken], entry.done());
    if (!book.source.exact) queued = std::min(queued, book.source.queued());
    to.drops[static_cast<size_t>(Count::filter)] += (*appended)[Count::filter];
    to.since_ms = std::min(to.since_ms, appended->since_ms);
  }
  to.queued += queued;
  if (book.source.orphaned) to.orphaned += queued;
  if (book.source.parks && book.source.parks()) to.set_aside += queued;
  to.unread_bytes += entry.unread_bytes;
  if (entry.unread_bytes > 0) to.line_bytes = entry.line_bytes;
  // Only a spool has `newest_ms`, because only a spool sends in the order of time.
  if (queued + entry.unread_bytes > 0 && !book.source.orphaned)
    to.whole_before_ms = std::min(to.whole_before_ms, entry.newest_ms);
  if (!book.source.exact) to.whole_before_ms = 0;
}

/// Notes whether two spools that have sent events of the flow have taken them at the same time. After a route is
/// renamed, its spools follow each other. A duplicate that a receiver removes must then not pass for a second event.
/// If the clock has gone back, nothing tells the two cases apart.
void note_overlap(TargetTotals& to, std::span<const Book* const> books, const Flow& flow) {
  std::vector<const Entry*> earlier;
  uint64_t sent_earlier = 0;
  for (const Book* book : books) {
    const Entry* const sending = book->kind() == Book::Kind::spool ? book->find(flow) : nullptr;
    if (!sending || (*sending)[Count::sent] == 0) continue;
    const Entry* const appended = book->source.log ? book->source.log->find(flow) : nullptr;
    const Entry* const taking = appended ? appended : sending;
    for (const Entry* other : earlier) {
      if (other == taking) continue;
      if (other->changed_ms < other->since_ms || taking->changed_ms < taking->since_ms)
        to.may_repeat += std::min(sent_earlier, (*sending)[Count::sent]);
      else if (other->since_ms <= taking->changed_ms && taking->since_ms <= other->changed_ms)
        to.repeats = true;
    }
    earlier.push_back(taking);
    sent_earlier += (*sending)[Count::sent];
  }
}

}  // namespace

std::vector<const Book*> books_of(const Books& books, std::span<const std::string> names) {
  std::vector<const Book*> out;
  for (const auto& [prefix, book] : books.all())
    if (std::ranges::count(names, book.target()) > 0) out.push_back(&book);
  return out;
}

TargetTotals totals_of(std::span<const Book* const> books, const Flow& flow) {
  TargetTotals out{.drops = Drops(kPolicies.size())};
  note_overlap(out, books, flow);
  uint64_t retried = 0;
  bool has_letters = false;
  for (const Book* book : books) {
    const Entry* const entry = book->find(flow);
    add_waiting(out, *book, entry ? *entry : Entry(), flow);
    if (!entry) continue;
    has_letters = has_letters || book->has_letters;
    out.sent += (*entry)[Count::sent];
    out.lost += (*entry)[Count::lost];
    out.vanished_bytes += (*entry)[Count::vanished_bytes];
    for (size_t i = 0; i < kOwnPolicies; ++i) out.drops[i] += entry->counts[i];
    out.drops[kOwnPolicies] += (*entry)[Count::discarded];
    out.since_ms = std::min(out.since_ms, entry->since_ms);
    out.active_ms = std::max(out.active_ms, entry->changed_ms);
    add_heads(out.heads, entry->heads);
    if (book->kind() == Book::Kind::retries) retried += entry->done() - (*entry)[Count::skipped];
  }
  // Two spools can be at different positions of one stream.
  const auto has_heads = [&](const Book* b) {
    return b->source.log && !b->source.removed && !b->source.orphaned && b->kind() == Book::Kind::spool &&
           b->find(flow);
  };
  if (std::ranges::count_if(books, has_heads) > 1) out.heads.clear();
  uint64_t& dead_letters = out.drops[static_cast<size_t>(Count::dead_letter)];
  dead_letters = excess(dead_letters, retried);
  out.set_aside += dead_letters;
  out.dead_letters = has_letters ? dead_letters : 0;
  while (!out.drops.empty() && out.drops.back() == 0) out.drops.pop_back();
  return out;
}

}  // namespace ph::tally
