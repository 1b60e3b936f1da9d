#include "service/consumers/consumers_api.h"

#include <boost/json.hpp>

#include "codec/json/read.h"
#include "service/admin/consumer_rows.h"
#include "service/admin/list_page.h"

namespace ph::consumers {
namespace {

void list_consumers(const Context& context, const http::ExchangePtr& exchange) {
  boost::json::array rows;
  const http::Caller& caller = exchange->caller();
  for (const admin::ConsumerRow& row : admin::consumer_rows(context.consumers, context.node, context.loop.wall_now()))
    if (caller.role != http::Role::consumer || caller.may_read(row.category)) rows.push_back(admin::to_object(row));
  admin::respond_rows(exchange, std::move(rows));
}

/// Returns nullopt for "end".
Result<std::optional<chunk::Position>> position_in(ByteView body, const chunk::PositionText& texts) {
  const boost::json::value parsed = parse_json(body);
  const std::string text = parsed.is_object() ? text_field(parsed.get_object(), "position") : "";
  if (text.empty()) return fail(errors::bad_request, R"(the body is {"position": the position of a batch, or "end"})");
  if (text == "end") return std::nullopt;
  return texts.read(text);
}

Result<chunk::Position> committed_end(const chunk::CategoryPlace& place) {
  PH_ASSIGN(const auto chunks, chunk::CommittedChunks::open(place));
  return chunks.end();
}

Result<> confirm_position(const Context& context, const http::ExchangePtr& exchange) {
  PH_ASSIGN(const chunk::CategoryPlace place, context.place_of(*exchange));
  const chunk::PositionText texts(context.node, place.category);
  PH_ASSIGN(const auto asked, position_in(exchange->body(), texts));
  const chunk::Consumers::Use use{place.category, exchange->parameter("consumer"), owner_of(*exchange)};
  const auto confirm = [&context, exchange, texts, asked, use](const Result<chunk::Position>& end) -> Result<> {
    if (!end) return std::unexpected(end.error());
    const chunk::Consumer* const known = context.consumers.find(use.category, use.name);
    if (asked && *asked > std::max(*end, known ? known->position : *end))
      return fail(chunk::errors::bad_position, "the position lies behind the last stored event");
    if (asked && !known)
      return fail(chunk::consumer_errors::not_found,
                  "the category " + use.category + " has no consumer " + use.name + "; its first read makes one");
    const chunk::Position present = known ? known->position : chunk::Position{};
    const chunk::Position position = std::max(asked.value_or(*end), present);
    return context.consumers.confirm(use, position, [exchange, text = texts.write(position)] {
      exchange->respond(200, admin::json_text(boost::json::object{{"position", text}}));
    });
  };
  context.run<chunk::Position>(
      exchange->caller().name, [place] { return committed_end(place); },
      [exchange, confirm](const Result<chunk::Position>& end) {
        if (const Result<> begun = confirm(end); !begun) refuse(*exchange, begun.error());
      });
  return {};
}

/// Needs no directory, so that a consumer can be removed after its category has lost its chunks.
Result<> remove_consumer(const Context& context, const http::ExchangePtr& exchange) {
  const std::string& category = exchange->parameter("category");
  PH_TRY(check_reader(*exchange, category));
  return context.consumers.remove({category, exchange->parameter("consumer"), owner_of(*exchange)},
                                  [exchange] { exchange->respond(204, ""); });
}

}  // namespace

void add_consumer_routes(http::Router& router, const Context& context, LagMeter& meter) {
  router.add({"GET",
              std::string(kConsumersPath),
              http::Role::consumer,
              [&context, &meter](const http::ExchangePtr& exchange) {
                meter.measure([&context, exchange] { list_consumers(context, exchange); });
              },
              {.summary = "Lists the named consumers of this node, with their lag.",
               .query = admin::rows_query(),
               .response = admin::consumer_fields(),
               .shape = http::Shape::page}});
  const std::string path = std::string(kEventsPath) + "/{category}/consumers/{consumer}";
  router.add({"PUT",
              path,
              http::Role::consumer,
              refusing([&context](const http::ExchangePtr& exchange) { return confirm_position(context, exchange); }),
              {.summary = "Confirms the events up to a position. An earlier position changes nothing.",
               .body = {{"position", "string", R"(Position of a batch, or "end" for all stored events.)"}},
               .response = {{"position", "string", "Position of the consumer, which is on disk."}}}});
  router.add({"DELETE",
              path,
              http::Role::consumer,
              refusing([&context](const http::ExchangePtr& exchange) { return remove_consumer(context, exchange); }),
              {.summary = "Removes a consumer. Retention no longer keeps its events."}});
}

}  // namespace ph::consumers
