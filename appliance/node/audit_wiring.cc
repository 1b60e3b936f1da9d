#include "node/audit_wiring.h"

#include <algorithm>

#include "node/receiver.h"
#include "service/events/output_context.h"
#include "store/spool/handover.h"

namespace ph::node {

bool is_link(const settings::Settings& settings, const std::string& target) {
  const auto upstream = std::ranges::find(settings.upstreams, target, &settings::Upstream::name);
  return upstream != settings.upstreams.end() && upstream->protocol == settings::Protocol::link;
}

Result<std::vector<tally::ConfiguredUpstream>> audited_links(const settings::Settings& settings) {
  std::vector<tally::ConfiguredUpstream> out;
  for (const settings::Upstream& upstream : settings.upstreams) {
    if (upstream.protocol != settings::Protocol::link) continue;
    PH_ASSIGN(const auto addresses, relay::addresses_of(upstream));
    out.push_back({.name = upstream.name});
    for (const auto& address : addresses) out.back().addresses.push_back(address.endpoint.to_string());
  }
  return out;
}

tally::TargetsOf audited_targets(const settings::Settings& settings, const route::RouteTable& routes) {
  std::vector<tally::RouteTargets> all;
  for (const settings::Route& route : settings.routes) {
    all.push_back({.files = leads_to_files(route), .merges = !distinguishes_categories(route)});
    for (const settings::Target& target : route.to)
      (is_link(settings, target.name()) ? all.back().links : all.back().here).push_back(target.name());
  }
  all.emplace_back();  // for categories without a route
  return [&routes, all = std::move(all)](std::string_view category) -> const tally::RouteTargets& {
    return all[routes.of_category(category).value_or(all.size() - 1)];
  };
}

/// The registry also has the contacts of the other members of a cluster, but only one node for each name.
tally::SignOf signs_of_life(const link::Reports& reports, const fleet::Registry& gateways) {
  return [&reports, &gateways](ByteView node, const std::string& name) {
    tally::Sign out;
    const auto add = [&out](const link::Report& report, Instant at) {
      out.down = report.down && (out.down || out.at == Instant::min());
      out.at = std::max(out.at, at);
      out.heartbeat = std::max(out.heartbeat, link::heartbeat_of(report.heartbeat_ms));
    };
    const NodeId id = NodeId::from_bytes(node).value_or(NodeId());
    if (const auto [report, made] = reports.find(id); report) add(*report, made);
    const auto row = gateways.rows().find(name);
    if (row == gateways.rows().end()) return out;
    out.retired = row->second.forgotten || row->second.record.revoked;
    if (row->second.report.origin == id && !row->second.forgotten) add(row->second.report, row->second.contact);
    return out;
  };
}

Result<> connect_removed_routes(const settings::Settings& settings, const std::vector<spool::Orphan>& orphans,
                                port::KeyedStore& store, tally::Books& books) {
  using Kind = tally::Book::Kind;
  for (const spool::Orphan& orphan : orphans) {
    // A removed target of a route that continues has a queue only up to its removal, which no book records.
    if (!orphan.target.empty()) continue;
    PH_ASSIGN(const auto readers, spool::readers_of(store, orphan.route));
    for (const spool::LogReader& reader : readers)
      books.book(Kind::spool, orphan.route, reader.target).source.orphaned = true;
  }
  for (const auto& [prefix, book] : books.all()) {
    if (book.kind() != Kind::spool || book.source.log ||
        std::ranges::count(settings.routes, book.queue(), &settings::Route::name) > 0)
      continue;
    tally::Book::Source& source = books.book(Kind::spool, book.queue(), book.target()).source;
    source.log = &books.book(Kind::log, book.queue());
    source.removed = !source.orphaned;
  }
  return {};
}

/// A start finds the targets of a removed route by the books of its spools. Suppose that the filters have dropped all
/// events of a route, which is then renamed. Its spools have counted nothing, so no tally would include the drops any
/// more. So the first drop of a flow also stores an entry for each target.
void count_filtered(tally::Books& books, const std::string& route, ByteView origin, ByteView category,
                    uint64_t events) {
  tally::Book& log = books.book(tally::Book::Kind::log, route);
  tally::Entry* const entry = log.entry(origin, category);
  if (!entry) return;
  const bool first = (*entry)[tally::Count::filter] == 0;
  books.add_to_group(*entry, tally::Count::filter, events);
  if (!first) return;
  for (const auto& [prefix, book] : books.all())
    if (book.source.log == &log)
      books.introduce(books.book(book.kind(), book.queue(), book.target()), entry->flow->flow);
}

void connect_book(tally::Book& book, spool::ParkingSource& source, const spool::SegmentLog& log,
                  const spool::LogSourceOptions& options) {
  book.source.queued = [&source] { return source.counters().queued; };
  book.source.parks = [&source] { return !source.queues().all().empty(); };
  const auto has_left = [&source, awaited = options.first_awaited](uint64_t end) {
    // The source sends events again whose far acknowledgement it awaits.
    return source.queues().all().empty() && std::ranges::all_of(source.open_streams(), [&](const port::OpenStream& s) {
             return s.settled >= end && (s.far >= end || !awaited || awaited(s.far) >= end);
           });
  };
  book.source.barrier = [&source, &log, has_left](bool received) -> tally::Book::Barrier {
    return std::bind_front(has_left, received ? log.durable_end() : source.main().settled());
  };
}

}  // namespace ph::node
