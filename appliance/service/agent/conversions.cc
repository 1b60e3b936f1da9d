#include "service/agent/conversions.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/coding.h"
#include "core/agent/base_filters.h"
#include "core/agent/tree_rule.h"
#include "port/read_range.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

void add_pin(Cursor& c, uint64_t until, const Conversion* conversion) {
  if (until <= c.settled || (!c.events.pinned.empty() && until <= c.events.pinned.back().until)) return;
  if (!c.events.pinned.empty() && c.events.pinned.back().conversion == conversion) c.events.pinned.pop_back();
  c.events.pinned.push_back({until, conversion});
}

/// Docker writes this file before it starts the container. Returns no fields if it cannot be read.
std::string read_docker_fields(const SourceTree& tree, const Generation& g) {
  constexpr uint64_t kConfigMax = 1024UL * 1024;
  const auto file = tree.open_file(g.directory, std::string(kDockerConfig));
  const auto stat = file ? (*file)->stat() : std::unexpected(file.error());
  if (!stat || stat->size > kConfigMax) return {};
  return docker_fields(port::read_range(**file, 0, stat->size).value_or(""));
}

}  // namespace

/// Returns null for rules that change no line.
Result<Conversion*> Conversions::make(LineRules rules) {
  const uint64_t id = id_of(rules);
  if (id == 0) return nullptr;
  if (const auto known = known_.find(id); known != known_.end()) return &known->second;
  auto filter = filter::Filter::make(rules.filters);
  if (!filter) return fail("agent.bad_pattern", filter.error());
  if (rules.filters.empty()) filter->reset();
  return &(known_[id] = {id, std::move(rules), std::move(*filter)});
}

const Conversion* Conversions::with_id(uint64_t id) const {
  const auto known = known_.find(id);
  return known == known_.end() ? nullptr : &known->second;
}

Result<> Conversions::load(const std::function<Result<>(const Error&, ByteView key)>& damaged) {
  for (const RouteOptions& route : parts_.options.routes) PH_TRY(make({.filters = route.filters}));
  Result<> outcome;
  std::map<StreamId, ReadingRecord> readings;
  std::set<uint64_t> used;
  PH_TRY(parts_.store.scan(kReadingPrefix, [&](ByteView key, ByteView value) {
    auto record = decode_reading(value);
    const StreamId id{key.size() == kReadingPrefix.size() + 8 ? load_key(key.data() + kReadingPrefix.size()) : 0};
    if (!record) outcome = damaged(record.error(), key);
    if (!record || (!parts_.table.find(id) && !parts_.run.last.of_other_parts.contains(id))) {
      parts_.ledger.remove(std::string(key));
    } else {
      used.insert(record->rules);
      for (const ReadingRecord::Pin& pin : record->pins) used.insert(pin.rules);
      readings[id] = std::move(*record);
    }
    return outcome.has_value();
  }));
  PH_TRY(outcome);
  PH_TRY(parts_.store.scan(kRulesPrefix, [&](ByteView key, ByteView value) {
    auto rules = decode_rules(value);
    const auto made = rules ? make(std::move(*rules)) : std::unexpected(rules.error());
    if (!made) outcome = damaged(made.error(), key);
    if (made && *made && used.contains((*made)->id))
      (*made)->stored = true;
    else if (parts_.options.run.part.suffix.empty())  // it writes first, so another agent can store the rules again
      parts_.ledger.remove(std::string(key));
    return outcome.has_value();
  }));
  PH_TRY(outcome);
  parts_.table.each([&](Generation& g) {
    g.record.has_reading = readings.contains(g.id);
    restore(g, g.record.has_reading ? readings[g.id] : ReadingRecord{});
  });
  return {};
}

/// A link of the kubelet may lead to a log of Docker, so the path of the file itself comes first.
LogFormat Conversions::default_format(const Generation& g) const {
  if (!in_tree(g.directory)) return LogFormat::lines;
  const LogFormat own = format_of_path(source_path(parts_.options, g));
  return own != LogFormat::lines ? own : format_of_path(g.settings.shown_path);
}

void Conversions::choose(Generation& g, LogFormat by_default) {
  LineRules rules;
  if (g.settings.options) rules = {g.settings.options->encoding, g.settings.options->format};
  if (rules.format == LogFormat::lines) rules.format = by_default;
  if (const auto index = tree_of(parts_.options.directories, g.settings.shown_path)) {
    const Tree& tree = parts_.options.directories[*index];
    rules = {tree.encoding.value_or(rules.encoding), tree.format.value_or(rules.format)};
  }
  if (g.settings.route) rules.filters = g.settings.route->filters;
  const auto filters_of = [&](std::string_view category) -> const std::vector<filter::Rule>* {
    if (category == g.category) return &g.settings.route->filters;
    const auto route = parts_.options.route_of(category);
    return route && *route < parts_.options.routes.size() ? &parts_.options.routes[*route].filters : nullptr;
  };
  if (g.settings.route && is_tailed(parts_.options, g))
    rules.filters = with_base_filters(g.category, g.settings.route->categories, filters_of);
  const auto made = make(std::move(rules));
  PH_ASSERT(made.has_value(), "load() has checked the filters of each route");
  g.settings.conversion = *made;
}

void Conversions::restore(Generation& g, const ReadingRecord& record) {
  g.settings.shown_path = !record.path.empty() ? record.path
                          : g.in_hidden()      ? source_path(parts_.options, g.group, "")
                                               : source_path(parts_.options, g);
  g.settings.facts = record.facts;
  // A log that was begun as plain lines stays so until its rotation, so that no file changes its form halfway.
  const Conversion* const stored = with_id(record.rules);
  const bool plain = record.rules == 0 || (stored && stored->rules.format == LogFormat::lines);
  choose(g, plain ? LogFormat::lines : default_format(g));
  if ((!g.readable() && !g.tail.copied.exists()) || g.cursors.empty()) return;
  const bool stopped = parts_.run.last.stopped_cleanly;
  uint64_t size = UINT64_MAX;  // a file under another name is a rotation, which does not grow
  if (const auto stat = stopped ? std::nullopt : parts_.tree.stat(g.directory, g.name).value_or(std::nullopt))
    if (identity_of(*stat) == g.identity) size = stat->size;
  bool pinned = false;
  for (const auto& c : g.cursors) {
    for (const ReadingRecord::Pin& pin : record.pins)
      if (pin.target == c->source->target() && (pin.rules == 0 || with_id(pin.rules)))
        add_pin(*c, pin.until, with_id(pin.rules));
    // If the previous rules are damaged, the present ones apply, because unchanged lines could show secrets.
    const Conversion* const before =
        record.rules == 0 || with_id(record.rules) ? with_id(record.rules) : g.settings.conversion;
    // The cursor of an ended generation is back at its settled position, but a stop has reduced its reservation.
    if (!c->receivers.empty() && !(stopped && record.complete))
      add_pin(*c, stopped && g.readable() ? c->read : std::min(c->reservation.durable, size), before);
    pinned = pinned || !c->events.pinned.empty();
  }
  // A sink that commits a generation writes its reading, but not the rules.
  const bool rules_stored = g.settings.conversion
                                ? g.settings.conversion->stored && g.settings.conversion->id == record.rules
                                : record.rules == 0;
  if (pinned || !record.pins.empty() || record.complete || !rules_stored) write(g, false);
}

void Conversions::begin(Generation& g) {
  choose(g, default_format(g));
  if (g.settings.conversion && g.settings.conversion->rules.format == LogFormat::docker)
    g.settings.facts.fields = read_docker_fields(parts_.tree, g);
  if (g.settings.conversion || in_tree(g.directory) || (g.settings.route && !g.settings.route->node_name.empty()))
    write(g, false);
}

void Conversions::date_by_file(Generation& g) {
  g.settings.facts.old_end = g.size;
  g.settings.facts.old_time_ns = g.seen.modified_ns;
  write(g, false);
}

void Conversions::stop(Generation& g) {
  if (g.retirement.forgetting ||
      std::ranges::none_of(g.cursors, [](const auto& c) { return c->events.unsent_from.value_or(c->read) < c->read; }))
    return;
  for (const auto& c : g.cursors)
    if (!c->receivers.empty())
      add_pin(*c, std::min(c->events.unsent_from.value_or(c->read), c->read), g.settings.conversion);
  write(g, true);
}

ReadingRecord Conversions::record_of(const Generation& g) {
  const auto id = [](const Conversion* conversion) { return conversion ? conversion->id : 0; };
  ReadingRecord record{g.settings.shown_path, id(g.settings.conversion)};
  record.facts = g.settings.facts;
  for (const auto& c : g.cursors)
    for (const PinnedConversion& pin : c->events.pinned)
      if (pin.until > c->settled) record.pins.push_back({c->source->target(), pin.until, id(pin.conversion)});
  return record;
}

void Conversions::write(Generation& g, bool complete) {
  const auto store_rules = [this](uint64_t id) {
    if (id != 0 && !std::exchange(known_.at(id).stored, true))
      parts_.ledger.put(rules_key(id), encode(known_.at(id).rules));
  };
  ReadingRecord record = record_of(g);
  record.complete = complete;
  store_rules(record.rules);
  for (const ReadingRecord::Pin& pin : record.pins) store_rules(pin.rules);
  parts_.ledger.put(reading_key(g.id), encode(record));
  g.record.has_reading = true;
}

SourceFields Conversions::fields_of(const Generation& g, const Conversion* conversion) {
  if (!conversion || conversion->rules.format == LogFormat::lines) return {};
  return container_fields(g.settings.shown_path, conversion->filter.get(), g.settings.facts.fields);
}

PinnedConversion Conversions::at_read(const Cursor& c) {
  const PinnedConversion present{UINT64_MAX, c.generation->settings.conversion};
  const auto pin = std::ranges::upper_bound(c.events.pinned, c.read, {}, &PinnedConversion::until);
  return pin == c.events.pinned.end() || (pin + 1 == c.events.pinned.end() && pin->conversion == present.conversion)
             ? present
             : *pin;
}

}  // namespace ph::agent
