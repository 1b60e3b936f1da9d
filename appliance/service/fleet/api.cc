#include "service/fleet/api.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <expected>
#include <ranges>
#include <span>

#include "base/log.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/fleet/documents.h"
#include "service/fleet/gateway_records.h"

namespace ph::fleet {
namespace {

using admin::Column;
using admin::error_json;
using admin::json_text;

// By the values of their enumerations.
constexpr std::array<std::string_view, 9> kTroubleNames = {"silent",  "away",    "alarm",   "behind", "certificate",
                                                           "differs", "revoked", "missing", "unknown"};
constexpr std::array<std::string_view, 8> kOrderNames = {"name", "urgency",     "contact", "lag",
                                                         "disk", "certificate", "version", "site"};
constexpr std::array<std::string_view, 3> kGroupingNames = {"site", "via", "version"};
/// In `via` and `version`. No node name begins with this character.
constexpr std::string_view kNone = "-";
constexpr size_t kMaskMax = 2 * link::Report::kNameMax;

template <class Enum>
using Choice = std::expected<std::optional<Enum>, std::string>;

template <class Enum>
Choice<Enum> read_choice(const http::Query& query, std::string_view name, std::span<const std::string_view> values) {
  const std::string* const text = query.find(name);
  if (!text) return std::nullopt;
  const auto found = std::ranges::find(values, *text);
  if (found == values.end()) return std::unexpected(fmt::format("{} is one of: {}", name, fmt::join(values, ", ")));
  return static_cast<Enum>(found - values.begin());
}

std::optional<std::string> read_name(const http::Query& query, std::string_view name) {
  const std::string* const text = query.find(name);
  if (!text) return std::nullopt;
  return *text == kNone ? "" : *text;
}

std::expected<Selection, std::string> read_selection(const http::Query& query) {
  const auto state = read_choice<State>(query, "state", kStateNames);
  const auto trouble = read_choice<Trouble>(query, "trouble", kTroubleNames);
  const auto order = read_choice<Order>(query, "sort", kOrderNames);
  if (!state || !trouble || !order)
    return std::unexpected(!state ? state.error() : !trouble ? trouble.error() : order.error());
  const std::string search = query.find("search") ? *query.find("search") : "";
  if (search.size() > kMaskMax) return std::unexpected("search is too long");
  const bool is_mask = search.contains('*');
  return Selection{.mask = is_mask ? search : "*",
                   .part = is_mask ? "" : search,
                   .state = *state,
                   .trouble = *trouble,
                   .site = read_name(query, "site"),
                   .via = read_name(query, "via"),
                   .version = read_name(query, "version"),
                   .order = order->value_or(Order::name)};
}

/// Returns one page of `all`, without a cursor. `row` makes the JSON object of an element.
template <class Element, class ToJson>
boost::json::object page_of(const std::vector<Element>& all, const port::ListPage& page, size_t number, ToJson row) {
  boost::json::array data;
  for (const Element& each : all | std::views::drop(page.skip) | std::views::take(page.rows_max))
    data.push_back(row(each));
  boost::json::object meta{{"limit", page.rows_max}, {"hasnext", page.skip + data.size() < all.size()}};
  if (!page.after) meta.insert({{"page", number}, {"count", all.size()}});
  return {{"data", std::move(data)}, {"meta", std::move(meta)}};
}

void list_gateways(http::Exchange& exchange, const Registry& registry, GatewayRecords& records, Now now) {
  const auto page = admin::read_page(exchange.query(), kPageRowsMax);
  auto selection = read_selection(exchange.query());
  if (!page || !selection)
    return exchange.respond(400, error_json("BAD_REQUEST", page ? selection.error() : page.error()));
  const bool by_name = selection->order == Order::name;
  if (page->after && !by_name) return exchange.respond(400, error_json("BAD_REQUEST", "cursor needs sort=name"));
  if (page->after) selection->after = page->after->client_id;
  const std::vector<const Row*> rows = select(registry, *selection, now);
  boost::json::object out = page_of(rows, *page, admin::page_number(exchange.query()), [&](const Row* row) {
    records.renew(*row);
    return gateway_json(*row, now, false);
  });
  if (const size_t end = page->skip + page->rows_max; by_name && end < rows.size())
    out["meta"].get_object()["cursor"] = admin::cursor_text({rows[end - 1]->name(), {}, {}});
  exchange.respond(200, json_text(std::move(out)));
}

constexpr Column<Group> kNamedGroupColumns[] = {
    {"", "object", "", PH_VALUE(group_json(row)), group_fields},
    {"name", "string", R"("-": no relay, or an unknown version.)", PH_VALUE(row.name.empty() ? kNone : row.name)},
};

void list_groups(http::Exchange& exchange, const Registry& registry, Now now) {
  const auto page = admin::read_page(exchange.query(), kPageRowsMax);
  const auto by = read_choice<GroupBy>(exchange.query(), "by", kGroupingNames);
  if (!page || !by) return exchange.respond(400, error_json("BAD_REQUEST", page ? by.error() : page.error()));
  const auto row = [](const Group& group) { return row_json(kNamedGroupColumns, group); };
  exchange.respond(200, json_text(page_of(groups(registry, by->value_or(GroupBy::site), now), *page,
                                          admin::page_number(exchange.query()), row)));
}

void respond_unknown(http::Exchange& exchange) {
  exchange.respond(404, error_json("NOT_FOUND", "no known gateway has the name " + exchange.parameter("name")));
}

constexpr Column<std::pair<size_t, size_t>> kForgottenColumns[] = {
    {"forgotten", "integer", "Number of gateways.", PH_VALUE(row.first)},
    {"online", "integer", "Those of them that were online, and will return.", PH_VALUE(row.second)},
};

void forget_gateways(const http::ExchangePtr& exchange, Registry& registry, RegistryStore& store,
                     GatewayRecords& records, Now now) {
  const std::string& mask = exchange->parameter("name");
  if (mask.size() > kMaskMax) return respond_unknown(*exchange);
  const size_t online = select(registry, {.mask = mask, .state = State::online}, now).size();
  const std::vector<std::string> names = registry.forget(mask, now.instant);
  if (names.empty()) return respond_unknown(*exchange);
  records.forget(names);
  log_info("gateways_forgotten", {{"mask", mask}, {"gateways", names.size()}, {"by", exchange->caller().name}});
  store.save_all(
      false, [exchange, body = row_text(kForgottenColumns, {names.size(), online})] { exchange->respond(200, body); });
}

}  // namespace

void add_routes(http::Router& router, Registry& registry, RegistryStore& store, GatewayRecords& records,
                port::Loop& loop) {
  using http::ExchangePtr;
  const auto now = [&loop] { return Now{loop.now(), loop.wall_now()}; };
  const std::string one_gateway = std::string(kGatewaysPath) + "/{name}";
  router.get(
      std::string(kFleetPath),
      [&registry, now](const ExchangePtr& e) { e->respond(200, json_text(group_json(whole_fleet(registry, now())))); },
      {.summary = "Counts the gateways whose events reach this cluster.", .response = group_fields()});
  router.get(std::string(kFleetPath) + "/groups",
             [&registry, now](const ExchangePtr& e) { list_groups(*e, registry, now()); },
             {.summary = "Counts the gateways of each site, relay or version, the group with most trouble first.",
              .query = {{"by", "string", "\"site\" (default), \"via\" or \"version\"."},
                        {"limit", "integer", "Maximum number of rows."},
                        {"page", "integer", "Number of the page, from 1."}},
              .response = fields_of(kNamedGroupColumns),
              .shape = http::Shape::page});
  router.get(std::string(kGatewaysPath),
             [&registry, &records, now](const ExchangePtr& e) { list_gateways(*e, registry, records, now()); },
             {.summary = "Lists gateways.",
              .query = admin::page_query(
                  {{"search", "string", "A part of name or site in any case, or a pattern for names with *."},
                   {"state", "string", "\"online\", \"away\" or \"silent\"."},
                   {"trouble", "string",
                    "\"silent\", \"away\", \"alarm\", \"behind\", \"certificate\", \"differs\", \"revoked\", "
                    "\"missing\" or \"unknown\"."},
                   {"site", "string", ""},
                   {"via", "string", "Name of a relay; \"-\": none."},
                   {"version", "string", "\"-\": unknown."},
                   {"sort", "string",
                    "\"name\" (default), \"urgency\", \"contact\", \"lag\", \"disk\", \"certificate\", \"version\" or "
                    "\"site\"; the worst value first."}}),
              .response = gateway_fields(false),
              .shape = http::Shape::page});
  router.get(one_gateway,
             [&registry, &records, now](const ExchangePtr& e) {
               const Row* const row = registry.find(e->parameter("name"));
               if (!row) return respond_unknown(*e);
               records.renew(*row);
               e->respond(200, json_text(gateway_json(*row, now(), true)));
             },
             {.summary = "Returns a gateway with its routes.", .response = gateway_fields(true)});
  router.add({"DELETE",
              one_gateway,
              http::Role::administrator,
              [&registry, &store, &records, now](const ExchangePtr& e) {
                forget_gateways(e, registry, store, records, now());
              },
              {.summary = "Forgets the gateways that match a name or pattern, until their next contact.",
               .response = fields_of(kForgottenColumns)}});
}

}  // namespace ph::fleet
