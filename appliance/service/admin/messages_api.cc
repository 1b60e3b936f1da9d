#include "service/admin/messages_api.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>

#include "base/base64.h"
#include "codec/json/read.h"
#include "codec/mqtt/delayed_topic.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/text.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/list_page.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;
using http::Role;
using port::RetainedRow;
using port::TopicRow;

constexpr Column<TopicRow> kTopicColumns[] = {
    {"topic", "string", "Topic filter.", PH_VALUE(row.filter)},
};

constexpr Column<RetainedRow> kRetainedColumns[] = {
    {"topic", "string", "Topic.", PH_VALUE(row.topic)},
    {"qos", "integer", "QoS of the publisher.", PH_VALUE(row.qos)},
    {"publish_at", "string", "Time of publication.", PH_VALUE(row.published_at)},
    {"expires_at", "string?", "Expiry.", PH_VALUE(row.expires_at)},
    {"payload_size", "integer", "Bytes of the payload.", PH_VALUE(row.payload_bytes)},
};

constexpr Column<RetainedRow> kRetainedMessageColumns[] = {
    {"", "object", "", PH_NESTED(kRetainedColumns, row)},
    {"payload", "string", "Payload in base64.", PH_VALUE(security::base64_encode(row.payload.view()))},
};

const std::vector<http::Property>& message_members() {
  static const std::vector<http::Property> all = {
      {"topic", "string", "Topic, with the mountpoint. $delayed/SECONDS/TOPIC publishes it later."},
      {"payload", "string", "Payload."},
      {"payload_encoding", "string", "\"plain\" (default) or \"base64\"."},
      {"qos", "integer", "Default: 0."},
      {"retain", "boolean", "Default: false."},
      {"clientid", "string", "Accepted for programs that were written for EMQX, and not used."},
      {"properties",
       "object",
       "Properties of MQTT 5.",
       {{"payload_format_indicator", "integer", "1: the payload is text."},
        {"message_expiry_interval", "integer", "Seconds."},
        {"response_topic", "string", ""},
        {"correlation_data", "string", ""},
        {"content_type", "string", ""},
        {"user_properties", "object", "Names with texts."}}}};
  return all;
}

bool has_only(const json::object& from, const std::vector<http::Property>& members) {
  return std::ranges::all_of(from, [&](const auto& member) {
    return std::ranges::find(members, std::string_view(member.key()), &http::Property::name) != members.end();
  });
}

/// Returns an integer member of an object in [0, max]; `otherwise` if it is missing, nullopt if it is invalid.
std::optional<uint64_t> number_of(const json::object& from, std::string_view name, uint64_t otherwise, uint64_t max) {
  const json::value* const value = from.if_contains(name);
  if (!value) return otherwise;
  if (!value->is_int64() || value->get_int64() < 0 || static_cast<uint64_t>(value->get_int64()) > max)
    return std::nullopt;
  return static_cast<uint64_t>(value->get_int64());
}

/// Encodes the properties of a request into the message. Returns their fault, or an empty text.
std::string_view read_properties(const json::object& from, port::Message& to) {
  if (!has_only(from, message_members().back().members)) return "properties has an unknown member";
  std::string user;
  if (const json::value* const pairs = from.if_contains("user_properties")) {
    if (!pairs->is_object()) return "user_properties is an object with texts";
    for (const auto& [name, value] : pairs->get_object()) {
      if (!value.is_string() || name.size() > UINT16_MAX || value.get_string().size() > UINT16_MAX)
        return "user_properties is an object with texts";
      mqtt::put_user_property(user, std::string_view(name), std::string_view(value.get_string()));
    }
  }
  mqtt::Properties properties;
  properties.raw = user;
  const std::pair<std::string_view, std::optional<ByteView> mqtt::Properties::*> texts[] = {
      {"response_topic", &mqtt::Properties::response_topic},
      {"correlation_data", &mqtt::Properties::correlation_data},
      {"content_type", &mqtt::Properties::content_type}};
  for (const auto& [name, member] : texts) {
    const json::value* const value = from.if_contains(name);
    if (!value) continue;
    if (!value->is_string() || value->get_string().size() > UINT16_MAX) return "a property is no text, or too long";
    properties.*member = std::string_view(value->get_string());
  }
  const auto format = number_of(from, "payload_format_indicator", 0, 1);
  const auto expiry = number_of(from, "message_expiry_interval", 0, UINT32_MAX);
  if (!format || !expiry) return "payload_format_indicator or message_expiry_interval is no valid number";
  if (*format) properties.payload_format = 1;
  if (from.contains("message_expiry_interval")) to.expiry_seconds_plus_one = *expiry + 1;
  std::string encoded, scratch;
  mqtt::encode_properties(properties, mqtt::PacketType::publish, encoded);
  ByteView bytes = encoded;
  const auto decoded = mqtt::decode_properties(bytes, mqtt::PacketType::publish);
  if (!decoded) return "a property has a character or value that MQTT does not allow";
  to.properties = mqtt::forwarded(*decoded, scratch);
  return {};
}

/// Returns whether the broker gives topics with this prefix a meaning of their own.
bool is_reserved(std::string_view topic) {
  constexpr std::string_view kPrefixes[] = {"$SYS/", "$delayed/", "$share/", "$queue/", "$exclusive/"};
  return std::ranges::any_of(kPrefixes, [topic](std::string_view prefix) { return topic.starts_with(prefix); });
}

std::expected<port::Message, std::string_view> read_message(const json::value& from) {
  if (!from.is_object() || !has_only(from.get_object(), message_members()))
    return std::unexpected("a message is an object with topic, payload, payload_encoding, qos, retain and properties");
  const json::object& object = from.get_object();
  port::Message out;
  out.topic = find_text(object, "topic").value_or("");
  if (!mqtt::topic_valid(out.topic) || !mqtt::utf8_valid(out.topic) || out.topic.size() > UINT16_MAX)
    return std::unexpected("topic is no valid topic");
  if (out.topic.starts_with(mqtt::kDelayedPrefix)) {
    const auto delayed = mqtt::delayed_topic(out.topic);
    if (!delayed || delayed->topic.starts_with('$'))
      return std::unexpected("a message for later has the topic $delayed/SECONDS/TOPIC");
  } else if (is_reserved(out.topic)) {
    return std::unexpected("this topic belongs to the broker");
  }
  auto payload = find_text(object, "payload");
  if (!payload) return std::unexpected("payload is a text");
  const std::string encoding = find_text(object, "payload_encoding").value_or("plain");
  if (encoding == "base64") payload = security::base64_decode(*payload);
  if (!payload || (encoding != "plain" && encoding != "base64"))
    return std::unexpected("payload_encoding is plain or base64, and the payload has this encoding");
  out.payload = Slice(std::move(*payload));
  const auto qos = number_of(object, "qos", 0, 2);
  if (!qos) return std::unexpected("qos is 0, 1 or 2");
  out.qos = static_cast<uint8_t>(*qos);
  if (const json::value* const retain = object.if_contains("retain")) {
    if (!retain->is_bool()) return std::unexpected("retain is true or false");
    out.retain = retain->get_bool();
  }
  if (const json::value* const properties = object.if_contains("properties")) {
    if (!properties->is_object()) return std::unexpected("properties is an object");
    if (const auto wrong = read_properties(properties->get_object(), out); !wrong.empty())
      return std::unexpected(wrong);
  }
  return out;
}

constexpr int kNoSubscribers = 16;  // reason code of MQTT 5

/// The row is the number of a message; nullopt: nothing has received it.
constexpr Column<std::optional<uint64_t>> kPublishedColumns[] = {
    {"id", "optional string", "Number of the message among those that the API published.",
     PH_VALUE_IF(row, fmt::format("{:016x}", *row))},
    {"reason_code", "optional integer", "Reason code of MQTT 5, if nothing received the message.",
     PH_VALUE_IF(!row, kNoSubscribers)},
    {"message", "optional string", "Name of the reason code.", PH_VALUE_IF(!row, "no_matching_subscribers")},
};

/// The result of one message: HTTP status and document.
struct Published {
  int status = 200;
  json::object document;
};

Published outcome_of(const Result<bool>& received, uint64_t number) {
  if (!received) return {503, {{"code", "NOT_PUBLISHED"}, {"message", received.error().to_string()}}};
  if (*received) return {200, row_json(kPublishedColumns, number)};
  return {202, row_json(kPublishedColumns, std::nullopt)};
}

}  // namespace

void MessagesApi::add_routes(http::Router& router) {
  add_topic_routes(router);
  add_retained_routes(router);
  constexpr uint64_t kPublishBytes = 2UL * 1024 * 1024;  // base64 is a third longer than a payload
  const Properties response = fields_of(kPublishedColumns);
  router.add({"POST",
              std::string(kPublishPath),
              Role::administrator,
              [this](const ExchangePtr& e) { publish(e); },
              {.summary = "Publishes a message. Routes of events get it, too.",
               .body = message_members(),
               .response = response},
              kPublishBytes});
  router.add({"POST",
              std::string(kPublishPath) + "/bulk",
              Role::administrator,
              [this](const ExchangePtr& e) { publish_bulk(e); },
              {.summary = "Publishes an array of messages; none, if one is invalid.",
               .response = response,
               .shape = http::Shape::array},
              kPublishBytes});
}

void MessagesApi::add_topic_routes(http::Router& router) {
  const std::string path(kTopicsPath);
  const http::Property node{"node", "string", "Name of the node."};
  const Properties row = with_node(fields_of(kTopicColumns));
  router.get(path, [this](const ExchangePtr& e) { list_topics(e); },
             {.summary = "Lists the topic filters of all subscriptions.",
              .query = page_query({node, {"topic", "string", "Only this filter."}}),
              .response = row,
              .shape = http::Shape::page});
  router.get(path + "/{topic}", [this](const ExchangePtr& e) { show_topic(e); },
             {.summary = "Returns a topic filter, if it has a subscription.", .response = row});
}

void MessagesApi::add_retained_routes(http::Router& router) {
  const std::string path = std::string(kRetainedPath) + "/message";
  router.get(path + "s", [this](const ExchangePtr& e) { list_retained(e); },
             {.summary = "Lists retained messages without their payloads.",
              .query = page_query({{"topic", "string", "Topic filter. Default: all topics but those below $SYS."}}),
              .response = fields_of(kRetainedColumns),
              .shape = http::Shape::page});
  router.add({"GET",
              path + "/{topic}",
              Role::administrator,
              [this](const ExchangePtr& e) { show_retained(e); },
              {.summary = "Returns a retained message.", .response = fields_of(kRetainedMessageColumns)}});
  router.add({"DELETE",
              path + "/{topic}",
              Role::administrator,
              [this](const ExchangePtr& e) { remove_retained(e); },
              {.summary = "Removes a retained message as a client does: by an empty message, which subscribers get."}});
}

// --- lists

void MessagesApi::list_topics(const ExchangePtr& exchange) {
  const std::string* const topic = exchange->query().find("topic");
  const auto ask = [&](const port::ListPage& page, std::function<void(const port::TopicList&)> answer) {
    if (names_other_node(exchange->query(), node_)) return answer({});
    messages_.topics(topic ? *topic : "", page, std::move(answer));
  };
  respond_page<TopicRow>(exchange, ends_, ask, row_writer(kTopicColumns, node_));
}

void MessagesApi::show_topic(const ExchangePtr& exchange) {
  messages_.topics(exchange->parameter("topic"), {.rows_max = 1}, [this, exchange](const port::TopicList& found) {
    if (found.rows.empty())
      return exchange->respond(404, error_json("TOPIC_NOT_FOUND", "no subscription has this filter"));
    exchange->respond(200, json_text(row_writer(kTopicColumns, node_)(found.rows[0])));
  });
}

void MessagesApi::list_retained(const ExchangePtr& exchange) {
  const std::string* const topic = exchange->query().find("topic");
  if (topic && (!mqtt::filter_valid(*topic) || mqtt::shared_filter(*topic)))
    return refuse_request(exchange, "topic is no valid topic filter");
  const auto ask = [&](const port::ListPage& page, std::function<void(const port::RetainedList&)> answer) {
    messages_.retained(topic ? *topic : "", page, std::move(answer));
  };
  respond_page<RetainedRow>(exchange, ends_, ask,
                            [](const RetainedRow& row) { return row_json(kRetainedColumns, row); });
}

void MessagesApi::show_retained(const ExchangePtr& exchange) {
  messages_.retained_message(exchange->parameter("topic"), [exchange](const std::optional<RetainedRow>& found) {
    if (!found) return exchange->respond(404, error_json("NOT_FOUND", "this topic has no retained message"));
    exchange->respond(200, row_text(kRetainedMessageColumns, *found));
  });
}

void MessagesApi::remove_retained(const ExchangePtr& exchange) {
  const std::string& topic = exchange->parameter("topic");
  if (is_reserved(topic)) return refuse_request(exchange, "this topic belongs to the broker");
  messages_.retained_message(topic, [this, exchange, topic](const std::optional<RetainedRow>& found) {
    if (!found) return exchange->respond(404, error_json("NOT_FOUND", "this topic has no retained message"));
    port::Message empty;
    empty.topic = topic;
    empty.qos = 1;
    empty.retain = true;
    messages_.publish(std::move(empty), [exchange](const Result<bool>& published) {
      if (published) return exchange->respond(204, "");
      exchange->respond(503, error_json("NOT_PUBLISHED", published.error().to_string()));
    });
  });
}

// --- publishing

void MessagesApi::publish(const ExchangePtr& exchange) {
  const json::value body = parse_json(exchange->body());
  auto message = read_message(body);
  if (!message) return refuse_request(exchange, message.error());
  messages_.publish(std::move(*message), [exchange, number = ++published_](const Result<bool>& received) {
    const Published result = outcome_of(received, number);
    exchange->respond(result.status, json_text(result.document));
  });
}

void MessagesApi::publish_bulk(const ExchangePtr& exchange) {
  const json::value body = parse_json(exchange->body());
  if (!body.is_array() || body.get_array().empty() || body.get_array().size() > kBulkMax)
    return refuse_request(exchange, "an array of 1 to " + std::to_string(kBulkMax) + " messages is needed");
  std::vector<port::Message> messages;
  for (const json::value& each : body.get_array()) {
    auto message = read_message(each);
    if (!message) return refuse_request(exchange, message.error());
    messages.push_back(std::move(*message));
  }
  struct Results {
    json::array documents;
    size_t missing = 0;
    int status = 200;  // the highest one
  };
  const auto results = std::make_shared<Results>();
  results->documents.resize(messages.size());
  results->missing = messages.size();
  for (size_t i = 0; i < messages.size(); ++i)
    messages_.publish(std::move(messages[i]),
                      [exchange, results, i, number = ++published_](const Result<bool>& received) {
                        Published result = outcome_of(received, number);
                        results->documents[i] = std::move(result.document);
                        results->status = std::max(results->status, result.status);
                        if (--results->missing == 0) exchange->respond(results->status, json_text(results->documents));
                      });
}

Result<std::string> topics_text(std::string_view document) {
  return table_text<kTopicColumns>(document, {{"topic", "filter"}, {"node", "node"}}, "no client has subscribed");
}

Result<std::string> retained_text(std::string_view document) {
  return table_text<kRetainedColumns>(
      document, {{"topic", "topic"}, {"qos", "qos"}, {"payload_size", "bytes"}, {"publish_at", "published"}},
      "no retained messages");
}

}  // namespace ph::admin
