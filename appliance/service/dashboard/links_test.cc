#include "service/dashboard/links.h"

#include <gtest/gtest.h>

namespace ph::dashboard {
namespace {

link::Report report_of(unsigned char id, uint64_t lag_ms, uint32_t age_ms = 0) {
  return {.origin = {{id}},
          .name = "edge" + std::to_string(id),
          .age_ms = age_ms,
          .hops = 2,
          .routes = {{.state = link::RouteState::ready, .lag_ms = lag_ms}}};
}

TEST(LinkRows, has_the_newest_report_of_each_origin_and_the_worst_links_first) {
  std::vector<link::Report> reports{report_of(1, 999'000, 4000), report_of(255, 0, 21'000)};
  for (unsigned char id = 1; id <= 250; ++id) reports.push_back(report_of(id, id * 1000UL));
  const LinkRows links = link_rows(reports, {});
  EXPECT_EQ(links.count, 251u);
  ASSERT_EQ(links.rows.size(), LinkRows::kRowsMax);
  EXPECT_TRUE(links.rows[0].at("state") == "unknown" && links.rows[0].at("lag_seconds").is_null());
  EXPECT_TRUE(links.rows[1].at("node") == "edge250");
}

TEST(LinkRows, an_unreachable_upstream_has_its_cause_and_no_lag_of_zero) {
  const admin::Status status{.routes = {{"logs", "dc"}, {"logs", "files"}},
                             .upstreams = {{.name = "dc", .receivers = {{"dc1:3706", "", "unreachable", "refused"}}}}};
  Rates rates;
  const LinkRows links = link_rows({{.routes = route_reports(status, rates, {})}}, {});
  ASSERT_EQ(links.count, 1u);
  EXPECT_TRUE(links.rows[0].at("cause") == "dc1:3706: refused" && links.rows[0].at("lag_seconds").is_null());
}

TEST(LinkRows, the_rate_omits_looped_events) {
  admin::Status status{.routes = {{"logs", "dc"}}, .upstreams = {{.name = "dc"}}};
  Rates rates;
  route_reports(status, rates, Instant{});
  status.routes[0].counters.delivered = 100;
  status.routes[0].looped = 90;
  EXPECT_EQ(route_reports(status, rates, Instant{1min}).at(0).events_a_minute, 10u);
}

}  // namespace
}  // namespace ph::dashboard
