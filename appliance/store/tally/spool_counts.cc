#include "store/tally/spool_counts.h"

#include <algorithm>

#include "codec/event/summary.h"
#include "store/tally/books.h"

namespace ph::tally {
namespace {

Entry* entry_of(Book& book, const event::Summary& block) {
  return block.events > 0 ? book.entry(block.origin, block.category) : nullptr;
}

}  // namespace

void count_appended(Books& books, Book& log, ByteView block) {
  const event::Summary summary = event::summarize(block);
  if (Entry* const entry = entry_of(log, summary)) books.add_to_group(*entry, Count::taken, summary.events);
}

void count_dropped(Book& book, ByteView block, Count policy) {
  const event::Summary summary = event::summarize(block);
  if (Entry* const entry = entry_of(book, summary)) entry->add(policy, summary.events);
}

port::WriteBatch count_dropped_queue(Books& books, const std::string& log, const std::string& target) {
  Book& book = books.book(Book::Kind::spool, log, target);
  for (const auto& [flow, appended] : books.book(Book::Kind::log, log).entries())
    if (Entry* const entry = book.entry(origin_of(flow), category_of(flow)))
      entry->add(Count::drop_queued, excess(appended[Count::taken], entry->done()));
  port::WriteBatch batch;
  book.stage(batch);
  return batch;
}

// The sums differ if the target is new, or if a release without books has used the log.
void SpoolCounts::begin(Book& book, uint64_t queued) {
  book_ = &book;
  book.source.exact = book.source.log->total(Count::taken) - book.total_done() == queued;
  if (queued == 0) emptied();
}

void SpoolCounts::handed_out(const port::Batch& batch, bool in_order) {
  if (!book_) return;
  const bool has_head = in_order && !parked_ && book_->kind() == Book::Kind::spool;
  std::deque<Out>& out = out_[batch.stream];
  uint64_t position = batch.first;
  for (Reader in(batch.packed.view()); !in.at_end();) {
    position += in.varint();
    const event::Summary block = event::summarize(in.sized());
    if (Entry* const entry = entry_of(*book_, block))
      out.push_back({position, entry, block.events, {block.stream}, has_head ? block.last : 0, block.accepted_ms});
  }
}

void SpoolCounts::refused(StreamId stream, uint64_t first, uint64_t last, Count outcome, uint64_t events) {
  const auto found = out_.find(stream);
  if (found == out_.end()) return;
  std::deque<Out>& out = found->second;
  for (auto at = std::ranges::upper_bound(out, first, {}, &Out::last); at != out.end() && at->last <= last; ++at) {
    at->refused += std::min(events, at->events - at->refused);
    at->outcome = outcome;
  }
}

void SpoolCounts::parked(StreamId stream, uint64_t position, uint64_t events) {
  const auto found = out_.find(stream);
  if (found == out_.end()) return;
  const auto at = std::ranges::lower_bound(found->second, position, {}, &Out::last);
  if (at != found->second.end() && at->last == position) at->events -= std::min(events, at->events - at->refused);
}

void SpoolCounts::rewind(StreamId stream, uint64_t from) {
  std::erase_if(out_[stream], [from](const Out& block) { return block.last > from; });
  if (out_[stream].empty()) out_.erase(stream);
}

void SpoolCounts::settled(StreamId stream, uint64_t position) {
  const auto found = out_.find(stream);
  if (found == out_.end()) return;
  std::deque<Out>& out = found->second;
  for (; !out.empty() && out.front().last <= position; out.pop_front()) {
    const Out& block = out.front();
    block.entry->add(Count::sent, block.events - block.refused);
    if (block.refused > 0) block.entry->add(block.outcome, block.refused);
    if (block.head_end == 0) continue;
    block.entry->set_head(block.head_stream, block.head_end);
    block.entry->newest_ms = block.accepted_ms;
  }
  if (out.empty()) out_.erase(found);
}

void SpoolCounts::emptied() {
  if (!book_) return;
  const Book& log = *book_->source.log;
  if (book_->source.exact && log.total(Count::taken) == book_->total_done()) return;
  const auto balance = [&](const Flow& flow) {
    const Entry* const appended = log.find(flow);
    Entry* const entry = book_->entry(origin_of(flow), category_of(flow));
    PH_ASSERT(entry, "a flow of one book has room in all");
    const uint64_t taken = appended ? (*appended)[Count::taken] : 0, done = entry->done();
    if (taken != done) entry->add(book_->source.exact && taken > done ? Count::lost : Count::skipped, taken - done);
    book_->touch(*entry);
  };
  for (const auto& [flow, entry] : log.entries()) balance(flow);
  for (const auto& [flow, entry] : book_->entries()) balance(flow);
  book_->source.exact = true;
}

}  // namespace ph::tally
