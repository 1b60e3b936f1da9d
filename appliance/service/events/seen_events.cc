#include "service/events/seen_events.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/link/receiver_streams.h"

namespace ph::relay {
namespace {

constexpr std::string_view kStateKey = stored::prefix("seen_events");
constexpr std::string_view kPagePrefix = stored::prefix("seen_page");
constexpr size_t kPageKeySize = kPagePrefix.size() + 48;
constexpr size_t kPartKeySize = kPageKeySize + 2;
constexpr uint8_t kSeenVersion = stored::version("seen_events");
constexpr uint8_t kSeenPartsVersion = stored::version("seen_parts");
constexpr Duration kSeenSweepInterval = std::chrono::milliseconds(200);
constexpr size_t kSeenSweepBatch = 1000;
constexpr size_t kFormerRoutesMax = 8;              // each one costs a lookup for each block
constexpr uint64_t kFirstEra = uint64_t{1} << 63U;  // in keys, behind all generations
constexpr uint16_t kFirstSlice = 1U << 15U;         // in names, behind all parts
constexpr uint64_t kEraBytesStep = 64 << 10;        // d/state follows the size of an era in these steps
constexpr uint64_t kSlicesCompared = 8;             // at each end of a block
constexpr size_t kSparePagesMax = 256;

int page_bits(event::BlockKind kind) {
  return kind == event::BlockKind::message ? 12 : 24;
}

uint64_t part_size(event::BlockKind kind) {
  return kind == event::BlockKind::message ? 1U << 8U : 1U << 15U;
}

/// Each commit writes its slices whole. With 64 messages, a receiver of 100 a second wrote 11 % more to its flash.
uint64_t slice_size(event::BlockKind kind) {
  return kind == event::BlockKind::message ? 16 : PageSamples::kKeptMax;
}

/// Sets `name` to the beginning of the names of the pages of a stream.
void set_stem(std::string& name, std::string_view scope, const event::EventId& id) {
  name.clear();
  name.reserve(kPartKeySize);
  put_key(name, link::target_hash(scope));
  name.append(id.origin.bytes());
  put_key(name, id.stream.value);
}

/// Returns `name`.
const std::string& set_slice_name(std::string& name, std::string_view scope, const event::Block& block,
                                  uint64_t position) {
  set_stem(name, scope, block.id);
  const int bits = page_bits(block.kind);
  put_key(name, position >> bits);
  const uint64_t number = kFirstSlice + position % (uint64_t{1} << bits) / slice_size(block.kind);
  name.push_back(static_cast<char>(number >> 8U));
  name.push_back(static_cast<char>(number));
  return name;
}

std::string slice_name(std::string_view scope, const event::Block& block, uint64_t position) {
  std::string name;
  set_slice_name(name, scope, block, position);
  return name;
}

bool is_slice(std::string_view name) {
  return name.size() == kPartKeySize - kPagePrefix.size() - sizeof(uint64_t) &&
         static_cast<uint8_t>(name[name.size() - 2]) >= kFirstSlice >> 8U;
}

void append_range(std::vector<link::Range>& to, link::Range range) {
  if (!to.empty() && to.back().last == range.first)
    to.back().last = range.last;
  else
    to.push_back(range);
}

/// Returns the end of the positions that are looked at. Only a single event covers more than two pages, and its
/// beginning identifies it. A peer chooses how many positions an event covers, so the number of pages needs a limit.
uint64_t end_of(event::BlockKind kind, const event::EventId& id) {
  const uint64_t page = uint64_t{1} << page_bits(kind);
  const uint64_t two_pages = 2 * page - (id.first & (page - 1));
  return id.last - id.first <= two_pages ? id.last : id.first + two_pages;
}

}  // namespace

uint64_t last_event_before(const event::Block& block, uint64_t end) {
  const auto offset = block.atomic() ? std::nullopt : event::offset_at(block, end);
  if (!offset || *offset < 2) return block.id.first;
  return event::position_at(block, block.payload.view().rfind('\n', *offset - 2) + 1);
}

SeenEvents::SeenEvents(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer, size_t pages_max,
                       uint64_t era_bytes_max)
    : loop_(loop),
      store_(store),
      committer_(committer),
      pages_max_(pages_max),
      era_{.bytes_max = era_bytes_max},
      sweep_timer_(loop.make_timer()) {}

SeenEvents::~SeenEvents() {
  *alive_ = false;
}

Result<> SeenEvents::load() {
  began_ = loop_.wall_now();
  PH_ASSIGN(auto state, store_.get(kStateKey));
  if (state) {
    Reader in(*state);
    const auto version = in.fixed<uint8_t>();
    if (in.ok() && version > kSeenVersion)
      return stored::refuse_newer("seen_events", "relay.seen_newer", "d/state version " + std::to_string(version));
    const uint64_t generation = in.varint(), began = in.varint();
    if (in.ok() && generation > 0) {
      generation_ = generation;
      began_ = from_unix_ms(static_cast<int64_t>(began) * 1000);
      state_due_ = false;
    } else {
      stored::skipping("seen_events", kStateKey);
    }
    if (in.ok() && !in.at_end()) {
      ended_early_ = in.varint();
      last_early_ = from_unix_ms(static_cast<int64_t>(in.varint()) * 1000);
      before_began_ = from_unix_ms(static_cast<int64_t>(in.varint()) * 1000);
    }
    for (uint64_t left = in.at_end() ? 0 : in.varint(); left > 0 && in.ok(); --left)
      if (Route route{std::string(in.sized()), in.varint()}; in.ok()) routes_.push_back(std::move(route));
    if (in.ok() && !in.at_end()) {
      era_.number = std::max<uint64_t>(in.varint() % kFirstEra, 1);
      era_.bytes = era_.bytes_stored = in.varint();
    }
  }
  PH_TRY(store_.scan(key(generation_, {}), [this](ByteView found, ByteView) {
    if (found.size() != kPartKeySize) ++(found.size() == kPageKeySize ? pages_ : closed_);
    return true;
  }));
  if (generation_ > 1 || era_.number > 1) sweep_timer_->start(kSeenSweepInterval, [this] { sweep(); });
  return {};
}

void SeenEvents::set_routes(const std::vector<std::string>& names) {
  std::vector<Route> routes;
  for (const std::string& name : names) routes.push_back({name});
  for (Route route : routes_) {  // the configured ones come first
    if (route.removed_in == 0) route.removed_in = generation_;
    if (std::ranges::count(names, route.name) == 0 && route.removed_in + 1 >= generation_ &&
        routes.size() < names.size() + kFormerRoutesMax)
      routes.push_back(std::move(route));
  }
  state_due_ = state_due_ || routes != routes_;
  routes_ = std::move(routes);
}

std::vector<std::string> SeenEvents::former_routes() const {
  std::vector<std::string> out;
  for (const Route& route : routes_)
    if (route.removed_in != 0) out.push_back(route.name);
  return out;
}

std::string SeenEvents::key(uint64_t generation, std::string_view name) const {
  std::string out;
  out.reserve(kPagePrefix.size() + sizeof(generation) + name.size());
  out.append(kPagePrefix);
  put_key(out, generation);
  out.append(name);
  return out;
}

template <class Visit>
void SeenEvents::for_each_page(std::string_view scope, event::BlockKind kind, const event::EventId& id, Visit visit) {
  const int bits = page_bits(kind);
  std::string name;
  set_stem(name, scope, id);
  const size_t stem = name.size();
  const uint64_t last = end_of(kind, id);
  for (uint64_t at = id.first; at < last;) {
    const uint64_t number = at >> bits;
    const uint64_t end = std::min(last, number == UINT64_MAX >> bits ? UINT64_MAX : (number + 1) << bits);
    name.resize(stem);
    put_key(name, number);
    visit(*page(name), link::Range{at, end});
    at = end;
  }
}

template <class Visit>
void SeenEvents::for_each_part(Pages::value_type& whole, event::BlockKind kind, link::Range range, Visit visit) {
  const uint64_t size = part_size(kind);
  pin(whole.second);  // reading a part evicts other entries
  for (uint64_t at = range.first; at < range.last;) {
    const uint64_t end = at + std::min(range.last - at, size - at % size);
    const uint64_t number = at % (uint64_t{1} << page_bits(kind)) / size;
    visit(*page(whole.first + static_cast<char>(number >> 8U) + static_cast<char>(number)), link::Range{at, end});
    at = end;
  }
  unpin(whole.first);
}

/// Returns the positions that neither a page nor its parts have.
std::vector<link::Range> SeenEvents::missing(Pages::value_type& whole, event::BlockKind kind, link::Range range) {
  std::vector<link::Range> gaps = whole.second.ranges.missing(range.first, range.last);
  if (range.first >= whole.second.parts_end) return gaps;
  std::vector<link::Range> out;
  for (const link::Range& gap : gaps)
    for_each_part(whole, kind, gap, [&](const Pages::value_type& part, link::Range inner) {
      for (const link::Range& r : part.second.ranges.missing(inner.first, inner.last)) append_range(out, r);
    });
  return out;
}

/// A page has room for few ranges of the size of a part, and one that touches another does not make it longer.
bool SeenEvents::belongs_in_parts(const Page& whole, event::BlockKind kind, link::Range range) const {
  return whole.ranges.size() >= kPageRanges && range.last - range.first < part_size(kind) &&
         !whole.ranges.intersects(range.first - 1, range.last + 1);
}

SeenEvents::Pages::iterator SeenEvents::page(const std::string& name, bool may_be_stored) {
  if (const auto cached = cache_.pages.find(name); cached != cache_.pages.end()) {
    cached->second.used = loop_.now();
    if (cached->second.pending == 0) cache_.idle.splice(cache_.idle.end(), cache_.idle, cached->second.place);
    return cached;
  }
  const auto it = add_page(name);
  Page& p = it->second;
  p.used = loop_.now();
  const uint64_t latest = is_slice(name) ? kFirstEra + era_.number : generation_;
  for (uint64_t generation : {latest, latest - 1}) {
    if (!may_be_stored) break;
    auto value = store_.get(key(generation, name));
    if (!value) log_error("seen_events_unreadable", {{"error", value.error().to_string()}});
    if (!value || !*value) continue;
    Reader in(**value);
    const auto version = in.fixed<uint8_t>();
    p.parts_end = version == kSeenPartsVersion ? in.varint() : 0;
    if ((version == kSeenVersion || version == kSeenPartsVersion) && p.ranges.decode(in)) {
      p.samples.decode(in);
      p.stored = generation == generation_;
      if (generation == kFirstEra + era_.number) p.era_bytes = kPartKeySize + (*value)->size();
      break;
    }
    stored::skipping("seen_page", key(generation, name));
    log_error("seen_events_damaged", {{"generation", generation}});
    p.ranges.clear();
  }
  evict();  // before it is idle itself: the caller uses it next
  cache_.idle.splice(cache_.idle.end(), cache_.pinned, p.place);
  return it;
}

/// Adds an empty page to the cache, with a place in cache_.pinned.
SeenEvents::Pages::iterator SeenEvents::add_page(const std::string& name) {
  if (cache_.spare_pages.empty()) {
    const auto it = cache_.pages.try_emplace(name).first;
    it->second.place = cache_.pinned.insert(cache_.pinned.end(), &it->first);
    return it;
  }
  Pages::node_type node = std::move(cache_.spare_pages.back());
  cache_.spare_pages.pop_back();
  node.key() = name;
  PageSamples samples = std::move(node.mapped().samples);
  samples.clear();
  node.mapped() = Page();
  node.mapped().samples = std::move(samples);
  const auto it = cache_.pages.insert(std::move(node)).position;
  it->second.place = cache_.spare_places.begin();
  cache_.pinned.splice(cache_.pinned.end(), cache_.spare_places, it->second.place);
  *it->second.place = &it->first;
  return it;
}

/// Adds a mark that is neither durable nor undone; the page stays in memory until unpin() has taken back each one.
void SeenEvents::pin(Page& page) {
  if (page.pending++ == 0) cache_.pinned.splice(cache_.pinned.end(), cache_.idle, page.place);
}

/// Adds a mark, and pins its page. The messages of a frame follow each other, and each marks a page and then a slice.
/// So a mark that continues one of the last two extends it, and the frame needs only a few.
void SeenEvents::note(Pages::value_type& entry, link::Range range, Marks& marks) {
  auto& list = marks.list_;
  for (size_t back = 1; back <= std::min<size_t>(list.size(), 2); ++back) {
    Marks::Mark& earlier = list[list.size() - back];
    if (earlier.range.last != range.first || earlier.page != &entry.first) continue;
    earlier.range.last = range.last;
    return;
  }
  pin(entry.second);
  list.push_back({&entry.first, range});
}

void SeenEvents::unpin(const std::string& name) {
  auto it = cache_.pages.find(name);
  if (--it->second.pending == 0) cache_.idle.splice(cache_.idle.end(), cache_.pinned, it->second.place);
}

void SeenEvents::evict() {
  while (!cache_.idle.empty()) {
    auto it = cache_.pages.find(*cache_.idle.front());
    if (cache_.pages.size() <= kCachedMax && loop_.now() - it->second.used < kCachedFor) return;
    if (cache_.spare_pages.size() < kSparePagesMax) {
      cache_.spare_places.splice(cache_.spare_places.end(), cache_.idle, cache_.idle.begin());
      cache_.spare_pages.push_back(cache_.pages.extract(it));
    } else {
      cache_.idle.pop_front();
      cache_.pages.erase(it);
    }
  }
}

std::vector<link::Range> SeenEvents::unseen(std::string_view scope, event::BlockKind kind, const event::EventId& id) {
  std::vector<link::Range> out;
  for_each_page(scope, kind, id, [&](Pages::value_type& whole, link::Range range) {
    for (const link::Range& r : missing(whole, kind, range)) append_range(out, r);
  });
  if (!out.empty() && out.back().last == end_of(kind, id)) out.back().last = id.last;
  return out;
}

void SeenEvents::mark(std::string_view scope, event::BlockKind kind, const event::EventId& id, Marks& marks,
                      std::span<const event::Block> blocks) {
  const auto add = [&](Pages::value_type& to, link::Range range) {
    to.second.ranges.add(range.first, range.last);
    note(to, range, marks);
  };
  auto next = blocks.begin(), first_sampled = blocks.end(), last_sampled = blocks.end();
  uint64_t known_end = 0;
  for_each_page(scope, kind, id, [&](Pages::value_type& whole, link::Range range) {
    Page& p = whole.second;
    known_end = std::max({known_end, p.ranges.highest(), p.parts_end});
    if (p.ranges.size() >= kPageRangesMax) return;
    // Only new ranges, because undo() removes all of them.
    for (const link::Range& r : missing(whole, kind, range)) {
      for (; next != blocks.end() && next->id.first < r.last; ++next) {
        if (next->id.first < r.first) continue;
        p.samples.add(*next);
        first_sampled = std::min(first_sampled, next);
        last_sampled = next + 1;
      }
      if (!belongs_in_parts(p, kind, r)) {
        add(whole, r);
        continue;
      }
      for_each_part(whole, kind, r, add);
      p.parts_end = std::max(p.parts_end, r.last);
      pin(p);
      marks.list_.push_back({&whole.first, r});  // stores the end and the samples
    }
  });
  if (first_sampled != blocks.end()) keep_recent(scope, {first_sampled, last_sampled}, known_end, marks);
}

/// `known_end`: the pages of the block had no mark from there on. A slice is stored together with a mark in it, so
/// later ones are new. That is nearly each slice, and to search the store for it would cost two reads of its tables.
void SeenEvents::keep_recent(std::string_view scope, std::span<const event::Block> blocks, uint64_t known_end,
                             Marks& marks) {
  const uint64_t size = slice_size(blocks.front().kind);
  std::string buffer;
  Pages::value_type* latest = nullptr;  // its mark pins it
  uint64_t latest_number = 0;
  const auto slice_at = [&](uint64_t position) -> Pages::value_type& {
    if (latest && position / size == latest_number) return *latest;
    latest_number = position / size;
    latest = &*page(set_slice_name(buffer, scope, blocks.front(), position), latest_number * size < known_end);
    if (blocks.front().kind == event::BlockKind::message) latest->second.samples.reserve(size);
    return *latest;
  };
  for (const event::Block& block : blocks) {
    for (std::optional<uint64_t> at = block.id.first; at;) {
      Pages::value_type& entry = slice_at(*at);
      const link::Range positions{*at, *at + std::min(block.id.last - *at, size - *at % size)};
      at = entry.second.samples.keep(block, positions);
      if (positions.last == block.id.last) at.reset();
      note(entry, positions, marks);
    }
    if (block.atomic() || block.events <= PageSamples::kKeptLines) continue;
    const uint64_t last = last_event_before(block, block.id.last);
    auto& [name, slice] = slice_at(last);
    slice.samples.keep_last(block);
    pin(slice);
    marks.list_.push_back({&name, {last, last + 1}});
  }
}

/// A block of lines can cover hundreds of slices. One that continues a snapshot differs from some line up to its end.
template <class Visit>
void SeenEvents::for_each_slice(std::string_view scope, const event::Block& block, Visit visit) {
  if (block.id.last <= block.id.first) return;
  const uint64_t size = slice_size(block.kind);
  const uint64_t first = block.id.first / size;
  const uint64_t last = block.atomic() ? first : (block.id.last - 1) / size;
  for (uint64_t number = first; number <= last; ++number) {
    if (number == first + kSlicesCompared) number = std::max(number, last + 1 - kSlicesCompared);
    visit(page(slice_name(scope, block, number * size))->second.samples);
  }
  // A long last line begins before these slices.
  if (last >= first + 2 * kSlicesCompared)
    visit(page(slice_name(scope, block, last_event_before(block, block.id.last)))->second.samples);
}

bool SeenEvents::recent_differs(std::string_view scope, const event::Block& block) {
  bool differs = false;
  for_each_slice(scope, block, [&](const PageSamples& samples) { differs = differs || samples.contradicts(block); });
  return differs;
}

void SeenEvents::add_evidence(std::string_view scope, const event::Block& block, uint64_t last_known, Evidence& to) {
  const auto add = [&](const PageSamples& samples) {
    if (!samples.contradicts(block)) to.same = std::max(to.same, samples.last_within(block));
  };
  add(page(slice_name(scope, block, last_known))->second.samples);
  if (to.same >= last_known) return;
  for_each_slice(scope, block, add);
  for_each_page(scope, block.kind, block.id, [&](const Pages::value_type& whole, link::Range) {
    add(whole.second.samples);
    to.more = to.more || whole.second.samples.reaches_beyond(block, last_known);
  });
}

bool SeenEvents::contests(std::string_view scope, const event::Block& block, Marks& marks) {
  const bool differs = recent_differs(scope, block);
  bool found = false;
  for_each_page(scope, block.kind, block.id, [&](Pages::value_type& whole, link::Range range) {
    Page& p = whole.second;
    const uint64_t known_end = std::max(p.ranges.highest(), p.parts_end);
    if (range.first >= known_end || missing(whole, block.kind, range) == std::vector{range}) return;
    if (!p.samples.contests(block, known_end, differs)) return;
    found = true;
    pin(p);
    marks.list_.push_back({&whole.first, {}});  // stores the contested range
  });
  return found;
}

void SeenEvents::put_closed(const link::StreamKey& stream, link::Checkpoint checkpoint, port::WriteBatch& to) {
  if (closed_ >= pages_max_) return;  // the next put() begins a generation
  ++closed_;
  std::string value;
  put_varint(value, checkpoint.end);
  put_fixed(value, checkpoint.fingerprint);
  to.put(key(generation_, link::store_key(stream)), std::move(value));
}

link::Checkpoint SeenEvents::closed(const link::StreamKey& stream) const {
  for (const uint64_t generation : {generation_, generation_ - 1}) {
    const auto value = store_.get(key(generation, link::store_key(stream)));
    if (!value) log_error("seen_events_unreadable", {{"error", value.error().to_string()}});
    if (!value || !*value) continue;
    Reader in(**value);
    const link::Checkpoint checkpoint{in.varint(), in.fixed<uint32_t>()};
    if (in.ok()) return checkpoint;
  }
  return {};
}

std::string SeenEvents::encode_state() const {
  std::string state(1, static_cast<char>(kSeenVersion));
  put_varint(state, generation_);
  put_varint(state, static_cast<uint64_t>(to_unix_ms(began_)) / 1000);
  put_varint(state, ended_early_);
  put_varint(state, static_cast<uint64_t>(to_unix_ms(last_early_)) / 1000);
  put_varint(state, static_cast<uint64_t>(to_unix_ms(before_began_)) / 1000);
  put_varint(state, routes_.size());
  for (const Route& route : routes_) {
    put_sized(state, route.name);
    put_varint(state, route.removed_in);
  }
  put_varint(state, era_.number);
  put_varint(state, era_.bytes);
  return state;
}

void SeenEvents::put(const Marks& marks, port::WriteBatch& to) {
  if (marks.empty()) return;
  const WallTime now = loop_.wall_now();
  const bool old = now - began_ > std::chrono::duration_cast<std::chrono::milliseconds>(kKeepFor);
  if (old || std::max(pages_, closed_) >= pages_max_) next_generation(!old);
  if (era_.bytes >= era_.bytes_max) next_era();
  if (state_due_ || era_.bytes >= era_.bytes_stored + kEraBytesStep) {
    to.put(std::string(kStateKey), encode_state());
    era_.bytes_stored = era_.bytes;
  }
  ++cache_.puts;
  std::string value;
  for (const Marks::Mark& m : marks.list_) {
    Page& p = cache_.pages.at(*m.page);
    if (std::exchange(p.put_in, cache_.puts) == cache_.puts) continue;
    const bool slice = is_slice(*m.page);
    std::string name = key(slice ? kFirstEra + era_.number : generation_, *m.page);
    if (!std::exchange(p.stored, true) && name.size() == kPageKeySize) ++pages_;
    value.assign(1, static_cast<char>(p.parts_end > 0 ? kSeenPartsVersion : kSeenVersion));
    if (p.parts_end > 0) put_varint(value, p.parts_end);
    p.ranges.encode(value);
    p.samples.encode(value);
    if (const size_t bytes = name.size() + value.size(); slice && bytes > p.era_bytes)
      era_.bytes += bytes - std::exchange(p.era_bytes, bytes);
    to.put(std::move(name), value);
  }
}

void SeenEvents::durable(const Marks& marks) {
  if (!marks.empty()) state_due_ = false;
  for (const Marks::Mark& m : marks.list_) unpin(*m.page);
  evict();
}

void SeenEvents::undo(const Marks& marks) {
  for (const Marks::Mark& m : marks.list_) {
    cache_.pages.at(*m.page).ranges.remove(m.range.first, m.range.last);
    cache_.pages.at(*m.page).samples.remove(m.range);
    unpin(*m.page);
  }
  evict();
}

void SeenEvents::next_generation(bool early) {
  if (early) {
    ++ended_early_;
    last_early_ = loop_.wall_now();
    log_warn("seen_events_forgotten_early", {{"generation", generation_}, {"pages", pages_}});
  }
  ++generation_;
  before_began_ = began_;
  began_ = loop_.wall_now();
  state_due_ = true;
  pages_ = closed_ = 0;
  for (auto& [name, p] : cache_.pages) p.stored = false;
  next_era();
}

void SeenEvents::next_era() {
  ++era_.number;
  era_.bytes = 0;
  state_due_ = true;
  for (auto& [name, p] : cache_.pages) p.era_bytes = 0;
  sweep_timer_->start(kSeenSweepInterval, [this] { sweep(); });
}

std::optional<Duration> SeenEvents::short_memory() const {
  const WallTime now = loop_.wall_now();
  const auto keep = std::chrono::duration_cast<std::chrono::milliseconds>(kKeepFor);
  if (ended_early_ == 0 || now - last_early_ > keep || now - before_began_ > keep) return std::nullopt;
  return std::max<Duration>(now - before_began_, Duration::zero());
}

/// Removes pages of generations that are looked at no more, some at a time. Each scan begins where the one before
/// ended: the store would walk over all that was removed since it was compacted.
void SeenEvents::sweep() {
  if (swept_.empty()) swept_ = kPagePrefix;
  if (era_.swept.empty()) era_.swept = key(kFirstEra, {});
  port::WriteBatch entries;
  remove_below(key(generation_ - 1, {}), swept_, entries);
  remove_below(key(kFirstEra + era_.number - 1, {}), era_.swept, entries);
  if (entries.empty()) return;
  committer_.request_alone(std::move(entries), [this, alive = alive_] {
    if (*alive) sweep_timer_->start(kSeenSweepInterval, [this] { sweep(); });
  });
}

/// Moves `from` to the last removed key.
void SeenEvents::remove_below(const std::string& end, std::string& from, port::WriteBatch& entries) {
  const auto scanned = store_.scan_from(kPagePrefix, std::string(from), [&](ByteView found, ByteView) {
    if (found >= end || entries.entries().size() == kSeenSweepBatch) return false;
    from = found;
    entries.remove(from);
    return true;
  });
  if (!scanned) log_error("seen_events_unreadable", {{"error", scanned.error().to_string()}});
}

}  // namespace ph::relay
