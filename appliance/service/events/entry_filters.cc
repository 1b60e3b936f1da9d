#include "service/events/entry_filters.h"

#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"
#include "core/settings/filters.h"

namespace ph::relay {
namespace {

constexpr char kFilterCountVersion = stored::version("filter_count");

}  // namespace

Result<std::unique_ptr<EntryFilters>> EntryFilters::open(const settings::Settings& settings, port::KeyedStore& store) {
  auto out = std::make_unique<EntryFilters>();
  out->node_name_ = settings.node.name;
  for (const settings::Route& from : settings.routes) {
    Route& route = out->routes_->emplace_back();
    route.key = stored::prefix("filter_count") + from.name;
    PH_ASSIGN(const auto stored, store.get(route.key));
    if (stored && stored->starts_with(kFilterCountVersion))
      route.next = route.durable = Reader(ByteView(*stored).substr(1)).varint();
    else if (stored)
      stored::skipping("filter_count", route.key);
    if (from.filters.empty()) continue;
    auto made = filter::Filter::make(from.filters);
    if (!made) return fail("filter.invalid", "route " + from.name + ": " + made.error());
    route.filter = std::move(*made);
    route.gate = intake::BlockGate::make(from.filters, settings::drops_all_events(settings, from));
  }
  return out;
}

void EntryFilters::note(size_t route, const std::string& category, filter::Filter::LineCounts counts,
                        Dropped& dropped) {
  mask_overruns_ += counts.overruns;
  if (counts.dropped > 0) dropped[{route, category}] += counts.dropped;
}

std::vector<event::Block> EntryFilters::filter_block(size_t route, const event::Block& block, Dropped& dropped) {
  intake::BlockGate::Passed passed = gate_of(route)->pass(block);
  mask_overruns_ += passed.counts.overruns;
  if (passed.counts.dropped > 0)
    dropped[{route, block.category, std::string(block.id.origin.bytes())}] += passed.counts.dropped;
  return std::move(passed.blocks);
}

bool EntryFilters::filter_message(size_t route, const std::string& category, Slice& payload, Dropped& dropped) {
  const filter::Filter* const filter = (*routes_)[route].filter.get();
  if (!filter) return true;
  filter::Filter::Outcome outcome = filter->apply(payload.view());
  if (outcome.masked) payload = Slice(std::move(*outcome.masked));
  mask_overruns_ += outcome.overrun;
  if (outcome.dropped_by) ++dropped[{route, category}];
  return !outcome.dropped_by;
}

std::function<void(bool)> EntryFilters::count(Dropped dropped, port::WriteBatch& entries) {
  if (dropped.empty()) return [](bool) {};
  for (const auto& [of, events] : dropped) {
    Route& route = (*routes_)[of.route];
    std::string value(1, kFilterCountVersion);
    put_varint(value, route.next += events);
    entries.put(route.key, std::move(value));
    if (on_dropped_) on_dropped_(of, events);
  }
  return [routes = routes_, dropped = std::move(dropped)](bool durable) {
    for (const auto& [of, events] : dropped) {
      Route& route = (*routes)[of.route];
      if (durable)
        route.durable += events;
      else
        route.next -= events;
    }
  };
}

}  // namespace ph::relay
