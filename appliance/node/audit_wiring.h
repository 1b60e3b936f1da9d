// Connects the path audit with the settings and the spools of a node.
#pragma once

#include <string>

#include "core/event_routes/route_table.h"
#include "core/fleet/registry.h"
#include "core/link/reports.h"
#include "core/settings/settings.h"
#include "service/tally/path_audit.h"
#include "store/spool/orphans.h"
#include "store/spool/parking_source.h"

namespace ph::node {

bool is_link(const settings::Settings& settings, const std::string& target);
/// Errors: net.bad_address.
Result<std::vector<tally::ConfiguredUpstream>> audited_links(const settings::Settings& settings);
/// `routes` must outlive the result.
tally::TargetsOf audited_targets(const settings::Settings& settings, const route::RouteTable& routes);
/// The arguments must outlive the result.
tally::SignOf signs_of_life(const link::Reports& reports, const fleet::Registry& gateways);
/// Counts events that the filters of a route have dropped, in the next group commit.
void count_filtered(tally::Books& books, const std::string& route, ByteView origin, ByteView category, uint64_t events);
void connect_book(tally::Book& book, spool::ParkingSource& source, const spool::SegmentLog& log,
                  const spool::LogSourceOptions& options);
/// Keeps the counts of the logs without a route: their waiting events, and the drops of their filters. Call it after
/// connect_book(). Errors: of the store.
Result<> connect_removed_routes(const settings::Settings& settings, const std::vector<spool::Orphan>& orphans,
                                port::KeyedStore& store, tally::Books& books);

}  // namespace ph::node
