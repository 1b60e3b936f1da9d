#include "store/tally/books.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/stored_records.h"

namespace ph::tally {
namespace {

constexpr char kCountsVersion = stored::version("tally_counts");
constexpr std::string_view kCountsPrefix = stored::prefix("tally_counts");
constexpr std::string_view kForgottenKey = stored::prefix("tally_full");

struct CountsKey {
  explicit CountsKey(ByteView key) {
    Reader in(key.substr(kCountsPrefix.size()));
    kind = static_cast<Book::Kind>(in.fixed<char>());
    queue = in.sized();
    target = in.sized();
    flow = in.rest();
  }
  Book::Kind kind;
  ByteView queue, target, flow;
};

/// Returns the flows to forget, so that half of a limit that has been reached is free again.
Result<std::set<Flow>> quietest_flows(port::KeyedStore& store) {
  std::map<Flow, uint64_t> changed;
  PH_TRY(store.scan(kCountsPrefix, [&](ByteView key, ByteView value) {
    Reader in(value);
    in.fixed<char>();
    in.varint();
    uint64_t& latest = changed[Flow(CountsKey(key).flow)];
    latest = std::max(latest, in.varint());
    return true;
  }));
  std::map<ByteView, std::vector<std::pair<uint64_t, ByteView>>> groups;  // by origin; "": all
  for (const auto& [flow, at] : changed)
    for (const ByteView group : {ByteView(), origin_of(flow)}) groups[group].emplace_back(at, flow);
  std::set<Flow> out;
  for (auto& [group, flows] : groups) {
    if (flows.size() < (group.empty() ? Books::kFlowsMax : Books::kFlowsOfOriginMax)) continue;
    std::ranges::sort(flows);
    for (size_t i = 0; i < flows.size() / 2; ++i) out.emplace(flows[i].second);
  }
  return out;
}

std::string encode_counts(const Entry& entry) {
  std::string value(1, kCountsVersion);
  for (const uint64_t time : {entry.since_ms, entry.changed_ms, entry.newest_ms}) put_varint(value, time);
  for (size_t i = 0; i < entry.counts.size(); ++i) {
    if (entry.counts[i] == 0) continue;
    value.push_back(static_cast<char>(i));
    put_varint(value, entry.counts[i]);
  }
  return value;
}

}  // namespace

uint64_t Entry::done() const {
  return sum(std::span(counts).first(static_cast<size_t>(Count::taken)));
}

void Entry::add(Count count, uint64_t events) {
  counts[static_cast<size_t>(count)] += events;
  book->total_.counts[static_cast<size_t>(count)] += events;
  // The clock is read once for many events.
  if (!dirty || !flow->changed) changed_ms = book->books_.now_ms();
  if (!std::exchange(dirty, true)) book->dirty_.push_back(this);
  book->touch(*this);
}

void Entry::set_head(StreamId stream, uint64_t end) {
  if (heads.empty() || heads.back().stream != stream.value) {
    const auto known = std::ranges::find(heads, stream.value, &Head::stream);
    if (known != heads.end()) end = std::max(end, known->end);
    if (known != heads.end() || heads.size() == kHeadsMax) heads.erase(known == heads.end() ? heads.begin() : known);
    heads.push_back({stream.value, end});
  }
  heads.back().end = std::max(heads.back().end, end);
}

Book::Book(Books& books, Kind kind, std::string queue, std::string target, std::string prefix)
    : books_(books), kind_(kind), queue_(std::move(queue)), target_(std::move(target)), prefix_(std::move(prefix)) {}

const Entry* Book::find(ByteView flow) const {
  const auto found = entries_.find(flow);
  return found == entries_.end() ? nullptr : &found->second;
}

Entry* Book::entry(ByteView origin, ByteView category) {
  if (last_ && origin_of(last_->flow->flow) == origin && category_of(last_->flow->flow) == category) return last_;
  const Flow flow = Flow(origin).append(category);
  auto found = entries_.find(flow);
  if (found == entries_.end()) {
    FlowEntries* const all = books_.admit(flow);
    if (!all) return nullptr;
    // Waiting lines are noticed once a second. By then another target may have stored them, and a replay from there
    // must not begin behind them.
    const uint64_t since_ms = books_.now_ms() - std::min<uint64_t>(books_.now_ms(), kind_ == Kind::files ? 5'000 : 0);
    found = entries_.emplace(flow, Entry{.book = this, .flow = all, .since_ms = since_ms}).first;
    all->entries.push_back(&found->second);
  }
  return last_ = &found->second;
}

void Book::touch(const Entry& entry) {
  if (!std::exchange(entry.flow->changed, true)) books_.changed_.push_back(entry.flow);
}

void Book::stage(port::WriteBatch& batch) {
  for (Entry* entry : dirty_) {
    entry->dirty = false;
    batch.put(prefix_ + entry->flow->flow, encode_counts(*entry));
  }
  dirty_.clear();
}

void Book::not_written() {
  for (auto& [flow, entry] : entries_)
    if (!std::exchange(entry.dirty, true)) dirty_.push_back(&entry);
}

Books::Books(NodeId self, port::Loop& loop, commit::Committer& committer)
    : self_(self), loop_(loop), committer_(committer) {}

uint64_t Books::now_ms() const {
  return std::max<int64_t>(to_unix_ms(loop_.wall_now()), 1);
}

Result<> Books::load(port::KeyedStore& store) {
  PH_ASSIGN(const std::set<Flow> forgotten, quietest_flows(store));
  PH_ASSIGN(const auto marker, store.get(kForgottenKey));
  has_forgotten_ = marker.has_value() || !forgotten.empty();
  port::WriteBatch removals;
  PH_TRY(store.scan(kCountsPrefix, [&](ByteView key, ByteView value) {
    forgotten.contains(Flow(CountsKey(key).flow)) ? removals.remove(std::string(key)) : load_entry(key, value);
    return true;
  }));
  if (forgotten.empty()) return {};
  log_warn("path_audit_flows_forgotten", {{"flows", forgotten.size()}});
  removals.put(std::string(kForgottenKey), {});
  return store.write(removals, false);
}

void Books::load_entry(ByteView key, ByteView value) {
  const CountsKey name(key);
  Reader in(value);
  if (in.fixed<char>() != kCountsVersion || name.flow.size() <= kIdBytes) {
    has_forgotten_ = true;
    stored::skipping("tally_counts", key);
    return log_warn("path_audit_record_unreadable", {{"key", to_hex(key)}});
  }
  Book& to = book(name.kind, std::string(name.queue), std::string(name.target));
  Entry* const entry = to.entry(origin_of(name.flow), category_of(name.flow));
  if (!entry) return;
  for (uint64_t* time : {&entry->since_ms, &entry->changed_ms, &entry->newest_ms}) *time = in.varint();
  while (!in.at_end()) {
    const size_t index = in.fixed<uint8_t>();
    const uint64_t count = in.varint();
    if (index < entry->counts.size()) to.total_.counts[index] += entry->counts[index] = count;
  }
}

Book& Books::book(Book::Kind kind, const std::string& queue, const std::string& target) {
  std::string prefix = std::string(kCountsPrefix) + static_cast<char>(kind);
  put_sized(prefix, queue);
  put_sized(prefix, target);
  return books_.try_emplace(prefix, *this, kind, queue, target, prefix).first->second;
}

FlowEntries* Books::admit(const Flow& flow) {
  if (const auto known = flows_.find(flow); known != flows_.end()) return &known->second;
  const std::string origin(origin_of(flow));
  if (flows_.size() >= kFlowsMax || flows_of_origin_[origin] >= kFlowsOfOriginMax) {
    if (refused_++ == 0 && !std::exchange(has_forgotten_, true)) {
      port::WriteBatch marker;
      marker.put(std::string(kForgottenKey), {});
      committer_.request_alone(std::move(marker), [] {});
    }
    return nullptr;
  }
  ++flows_of_origin_[origin];
  return &flows_.emplace(flow, FlowEntries{.flow = flow}).first->second;
}

std::vector<Flow> Books::take_changed() {
  std::vector<Flow> out;
  for (FlowEntries* each : std::exchange(changed_, {})) {
    each->changed = false;
    out.push_back(each->flow);
  }
  return out;
}

void Books::add_to_group(Entry& entry, Count count, uint64_t events) {
  if (additions_.empty()) committer_.touch(*this);
  entry.add(count, events);
  constexpr size_t kCountsOfOneBlock = 3;
  for (Addition& earlier : std::span(additions_).last(std::min(additions_.size(), kCountsOfOneBlock)))
    if (earlier.entry == &entry && earlier.count == count) {
      earlier.events += events;
      return;
    }
  additions_.push_back({&entry, count, events});
}

void Books::introduce(Book& book, const Flow& flow) {
  if (book.find(flow)) return;
  const Entry* const entry = book.entry(origin_of(flow), category_of(flow));
  if (!entry) return;
  introductions_.put(book.prefix_ + flow, encode_counts(*entry));
  committer_.touch(*this);
}

void Books::begin(port::WriteBatch& entries) {
  entries.append(std::exchange(introductions_, {}));
  for (const Addition& addition : additions_) addition.entry->book->stage(entries);
  groups_.push_back(std::exchange(additions_, {}));
}

void Books::finished(const Result<>& outcome) {
  PH_ASSERT(!groups_.empty(), "finished() follows begin()");
  if (!outcome) {
    ++failed_groups_;
    for (const Addition& addition : groups_.front()) addition.entry->add(addition.count, -addition.events);
  }
  groups_.pop_front();
}

}  // namespace ph::tally
