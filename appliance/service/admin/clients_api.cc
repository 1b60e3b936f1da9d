#include "service/admin/clients_api.h"

#include <algorithm>

#include "codec/json/read.h"
#include "core/security/address.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"
#include "service/admin/status.h"
#include "service/admin/subscribe_api.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::Role;
using port::SessionChoice;
using port::SessionRow;
using port::SubscriptionChoice;
using port::SubscriptionRow;

void refuse_unknown_client(const http::ExchangePtr& exchange) {
  exchange->respond(404, error_json("CLIENTID_NOT_FOUND", "no session has this client id"));
}

constexpr Column<SessionRow> kSessionColumns[] = {
    {"clientid", "string", "Client id.", PH_VALUE(row.client_id)},
    {"username", "string?", "Verified user name.", PH_VALUE(text_or_null(row.username))},
    {"mountpoint", "string?", "Prefix of the client's topics.", PH_VALUE(text_or_null(row.mountpoint))},
    {"ip_address", "string?", "Address of the client. While it is offline, of IPv6 the /64 network.",
     PH_VALUE(text_or_null(row.address))},
    {"port", "integer?", "Port of the client.", PH_VALUE_IF(row.connection, row.connection->port)},
    {"connected", "boolean", "Whether the client is connected.", PH_VALUE(row.connected)},
    {"connected_at", "string?", "Begin of the connection.", PH_VALUE_IF(row.connection, row.connection->since)},
    {"disconnected_at", "string?", "End of the last connection.", PH_VALUE(row.disconnected_at)},
    {"proto_ver", "integer?", "3: MQTT 3.1, 4: 3.1.1, 5: 5.0.",
     PH_VALUE_IF(row.connection, row.connection->protocol_level)},
    {"keepalive", "integer?", "Seconds; 0: none.", PH_VALUE_IF(row.connection, row.connection->keep_alive)},
    {"is_bridge", "boolean?", "Whether the client is another broker.",
     PH_VALUE_IF(row.connection, row.connection->bridge)},
    {"listener", "string?", "Name of the listener.", PH_VALUE_IF(row.connection, row.connection->listener)},
    {"expiry_interval", "integer", "Seconds for which the session outlives its connection.", PH_VALUE(row.expiry)},
    {"subscriptions_cnt", "integer", "Number of subscriptions.", PH_VALUE(row.subscriptions)},
    {"mqueue_len", "integer", "Messages that wait for the client.", PH_VALUE(row.queued)},
    {"inflight_cnt", "integer", "Messages sent and not acknowledged.", PH_VALUE(row.in_flight)},
    {"awaiting_rel_cnt", "integer", "QoS 2 messages of the client that it has not released.",
     PH_VALUE(row.awaiting_release)},
};

constexpr Column<bool> kBannedColumns[] = {
    {"banned", "optional boolean", "Whether a ban matches its client id, user name or last address.", PH_VALUE(row)}};

Properties session_fields() {
  Properties out = with_node(fields_of(kSessionColumns));
  out.push_back(fields_of(kBannedColumns).front());
  return out;
}

json::object session_json(const SessionRow& row, const std::string& node, const ClientsApi::IsBanned& is_banned) {
  json::object out = row_writer(kSessionColumns, node)(row);
  if (is_banned) out[kBannedColumns[0].name] = is_banned(row);
  return out;
}

constexpr Column<SubscriptionRow> kSubscriptionColumns[] = {
    {"clientid", "string", "Client id.", PH_VALUE(row.client_id)},
    {"mountpoint", "string?", "Prefix of the client's topics, which is part of `topic`.",
     PH_VALUE(text_or_null(row.mountpoint))},
    {"topic", "string", "Topic filter.", PH_VALUE(row.filter)},
    {"qos", "integer", "Maximum QoS.", PH_VALUE(row.qos)},
    {"nl", "integer", "1: No Local.", PH_VALUE(row.no_local ? 1 : 0)},
    {"rap", "integer", "1: Retain As Published.", PH_VALUE(row.retain_as_published ? 1 : 0)},
};

constexpr Column<uint64_t> kRemovedColumns[] = {{"removed", "integer", "Number of deleted sessions.", PH_VALUE(row)}};

/// Returns the members of a session that the parameter `fields` does not name.
std::vector<std::string_view> omitted_fields(const std::string& fields) {
  if (fields == "all") return {};
  std::vector<std::string_view> out{"node", kBannedColumns[0].name};
  for (const auto& column : kSessionColumns) out.push_back(column.name);
  std::erase_if(
      out, [list = "," + fields + ","](std::string_view name) { return list.contains("," + std::string(name) + ","); });
  return out;
}

/// Sets one part of a choice; returns its fault, or an empty text.
std::string_view choose(SessionChoice& choice, std::string_view key, std::string value) {
  if (key == "clientid") {
    choice.client_ids.push_back(std::move(value));
  } else if (key == "username") {
    if (choice.username) return "username may be given only once";
    choice.username = std::move(value);
  } else if (key == "ip_address") {
    if (!security::parse_network(value)) return "ip_address is no address or network";
    choice.address = std::move(value);
  } else if (key == "conn_state") {
    if (value != "connected" && value != "disconnected") return "conn_state is connected or disconnected";
    choice.connected = value == "connected";
  } else if (key == "like_clientid") {
    choice.client_id_part = std::move(value);
  } else if (key == "like_username") {
    choice.username_part = std::move(value);
  } else {
    return "unknown field";
  }
  return {};
}

std::string_view choose(SubscriptionChoice& choice, std::string_view key, std::string value) {
  if (key == "clientid") choice.client_id = std::move(value);
  if (key == "topic") choice.filter = std::move(value);
  if (key == "match_topic") choice.topic = std::move(value);
  if (key == "share_group") choice.share_group = std::move(value);
  if (key != "qos") return {};
  if (value.size() != 1 || value[0] < '0' || value[0] > '2') return "qos is 0, 1 or 2";
  choice.qos = static_cast<uint8_t>(value[0] - '0');
  return {};
}

/// Returns the choice in a query, or its fault.
template <class Choice>
std::expected<Choice, std::string_view> read_choice(const http::Query& query) {
  Choice out;
  for (const auto& [key, value] : query) {
    if (is_page_parameter(key) || key == "node" || key == "fields") continue;
    if (const auto wrong = choose(out, key, value); !wrong.empty()) return std::unexpected(wrong);
  }
  return out;
}

std::optional<SessionChoice> parse_choice(std::string_view body, std::string_view& wrong) {
  const json::value parsed = parse_json(body);
  wrong = "not a JSON object";
  if (!parsed.is_object()) return std::nullopt;
  SessionChoice out;
  wrong = {};
  for (const auto& item : parsed.get_object()) {
    if (item.key() == "clientids" && item.value().is_array()) {
      for (const json::value& id : item.value().get_array()) {
        if (!id.is_string()) wrong = "a client id is a text";
        if (id.is_string()) out.client_ids.emplace_back(id.get_string());
      }
    } else if (item.value().is_string() && (item.key() == "username" || item.key() == "ip_address")) {
      wrong = choose(out, item.key(), std::string(item.value().get_string()));
    } else {
      wrong = "unknown field";
    }
    if (!wrong.empty()) return std::nullopt;
  }
  return out;
}

}  // namespace

void ClientsApi::add_routes(http::Router& router) {
  const std::string path(kClientsPath);
  const http::Property node{"node", "string", "Name of the node."};
  const Properties session = session_fields();
  const Properties subscription = with_node(fields_of(kSubscriptionColumns));
  router.get(
      path, [this](const http::ExchangePtr& e) { list(e); },
      {.summary = "Lists sessions, online and offline, by client id.",
       .query = page_query({node,
                            {"clientid", "string", "Client id. May be given several times."},
                            {"username", "string", "Verified user name."},
                            {"ip_address", "string", "Address or network of the last connection."},
                            {"conn_state", "string", "\"connected\" or \"disconnected\"."},
                            {"like_clientid", "string", "Part of the client id."},
                            {"like_username", "string", "Part of the user name."},
                            {"fields", "string", "Members of each row, separated by commas; default: \"all\"."}}),
       .response = session,
       .shape = http::Shape::page});
  router.get(path + "/{clientid}", [this](const http::ExchangePtr& e) { show(e); },
             {.summary = "Returns one session.", .response = session});
  router.get(
      path + "/{clientid}/subscriptions", [this](const http::ExchangePtr& e) { list_subscriptions_of(e); },
      {.summary = "Returns the subscriptions of one session.", .response = subscription, .shape = http::Shape::array});
  router.get(std::string(kSubscriptionsPath), [this](const http::ExchangePtr& e) { list_subscriptions(e); },
             {.summary = "Lists subscriptions, by client id and filter.",
              .query = page_query(
                  {node,
                   {"clientid", "string", "Client id."},
                   {"topic", "string", "Topic filter, exactly, with or without its $share or $exclusive prefix."},
                   {"match_topic", "string", "Topic that the filters match."},
                   {"share_group", "string", "Group of shared subscriptions."},
                   {"qos", "integer", "Maximum QoS."}}),
              .response = subscription,
              .shape = http::Shape::page});
  add_removals(router);
  add_subscribe_routes(router, sessions_, node_);
}

void ClientsApi::add_removals(http::Router& router) {
  const std::string path(kClientsPath);
  router.add({"POST",
              path + "/remove",
              Role::administrator,
              [this](const http::ExchangePtr& e) { remove(e); },
              {.summary = "Deletes all sessions that fit, and disconnects their clients.",
               .body = {{"clientids", "array", "Client ids."},
                        {"username", "string", "Verified user name."},
                        {"ip_address", "string", "Address or network of the last connection."}},
               .response = fields_of(kRemovedColumns)}});
  router.add({"POST",
              path + "/kickout/bulk",
              Role::administrator,
              [this](const http::ExchangePtr& e) { kick_out(e); },
              {.summary = "Deletes the sessions of an array of client ids, and disconnects their clients."}});
  router.add({"DELETE",
              path + "/{clientid}",
              Role::administrator,
              [this](const http::ExchangePtr& e) { remove_one(e); },
              {.summary = "Deletes one session, and disconnects its client."}});
  router.add({"POST",
              path + "/{clientid}/disconnect",
              Role::administrator,
              [this](const http::ExchangePtr& e) { disconnect(e); },
              {.summary = "Disconnects a client. Its session stays as after any other disconnection."}});
}

template <class Row, class Read, class ToJson>
void ClientsApi::respond_list(const http::ExchangePtr& exchange, bool filtered, Read read, ToJson row) {
  const auto ask = [&](const port::ListPage& page, std::function<void(const port::List<Row>&)> answer) {
    if (names_other_node(exchange->query(), node_)) return answer({});
    if (!filtered && page.skip <= kRowsMax) return read(page, std::move(answer));
    if (scans_ >= kScansMax)
      return exchange->respond(
          http::too_many_response("TOO_MANY_REQUESTS", "other long searches are active; try again", 1));
    ++scans_;
    read(page, [this, answer = std::move(answer)](const port::List<Row>& found) {
      --scans_;
      answer(found);
    });
  };
  respond_page<Row>(exchange, ends_, ask, row);
}

void ClientsApi::list(const http::ExchangePtr& exchange) {
  const auto choice = read_choice<SessionChoice>(exchange->query());
  if (!choice) return refuse_request(exchange, choice.error());
  const bool filtered = !choice->empty() && choice->client_ids.empty();
  const auto read = [&](const port::ListPage& page, std::function<void(const port::SessionList&)> answer) {
    sessions_.sessions(*choice, page, std::move(answer));
  };
  const std::string* const fields = exchange->query().find("fields");
  respond_list<SessionRow>(exchange, filtered, read,
                           [this, omitted = omitted_fields(fields ? *fields : "all")](const SessionRow& row) {
                             json::object out = session_json(row, node_, is_banned_);
                             for (const std::string_view name : omitted) out.erase(name);
                             return out;
                           });
}

void ClientsApi::show(const http::ExchangePtr& exchange) {
  sessions_.sessions({{exchange->parameter("clientid")}, {}, {}}, {.rows_max = 1},
                     [this, exchange](const port::SessionList& found) {
                       if (found.rows.empty()) return refuse_unknown_client(exchange);
                       exchange->respond(200, json_text(session_json(found.rows[0], node_, is_banned_)));
                     });
}

void ClientsApi::list_subscriptions(const http::ExchangePtr& exchange) {
  const auto choice = read_choice<SubscriptionChoice>(exchange->query());
  if (!choice) return refuse_request(exchange, choice.error());
  const bool filtered = !choice->client_id && (choice->filter || choice->topic || choice->qos || choice->share_group);
  const auto read = [&](const port::ListPage& page, std::function<void(const port::SubscriptionList&)> answer) {
    sessions_.subscriptions(*choice, page, std::move(answer));
  };
  respond_list<SubscriptionRow>(exchange, filtered, read, row_writer(kSubscriptionColumns, node_));
}

void ClientsApi::list_subscriptions_of(const http::ExchangePtr& exchange) {
  SubscriptionChoice choice;
  choice.client_id = exchange->parameter("clientid");
  sessions_.subscriptions(choice, {.rows_max = kRowsMax}, [this, exchange](const port::SubscriptionList& found) {
    json::array out;
    for (const SubscriptionRow& row : found.rows) out.push_back(row_writer(kSubscriptionColumns, node_)(row));
    exchange->respond(200, json_text(out));
  });
}

void ClientsApi::disconnect(const http::ExchangePtr& exchange) {
  sessions_.disconnect(exchange->parameter("clientid"), [exchange](uint64_t closed) {
    if (closed > 0) return exchange->respond(204, "");
    exchange->respond(404, error_json("CLIENTID_NOT_FOUND", "no client with this id is connected"));
  });
}

void ClientsApi::remove(const http::ExchangePtr& exchange) {
  std::string_view wrong;
  const auto choice = parse_choice(exchange->body(), wrong);
  if (!choice) return refuse_request(exchange, wrong);
  if (choice->empty()) return refuse_request(exchange, "name client ids, a user or an address");
  sessions_.remove(*choice,
                   [exchange](uint64_t removed) { exchange->respond(200, row_text(kRemovedColumns, removed)); });
}

void ClientsApi::remove_one(const http::ExchangePtr& exchange) {
  sessions_.remove({{exchange->parameter("clientid")}, {}, {}}, [exchange](uint64_t removed) {
    if (removed == 0) return refuse_unknown_client(exchange);
    exchange->respond(204, "");
  });
}

void ClientsApi::kick_out(const http::ExchangePtr& exchange) {
  const json::value parsed = parse_json(exchange->body());
  const auto is_text = [](const json::value& v) { return v.is_string(); };
  if (!parsed.is_array() || parsed.get_array().empty() || !std::ranges::all_of(parsed.get_array(), is_text))
    return refuse_request(exchange, "an array of client ids is needed");
  SessionChoice choice;
  for (const json::value& id : parsed.get_array()) choice.client_ids.emplace_back(id.get_string());
  sessions_.remove(choice, [exchange](uint64_t) { exchange->respond(204, ""); });
}

// --- for the command line

std::string clients_target(const SessionChoice& choice, size_t limit) {
  std::string out = std::string(kClientsPath) + "?limit=" + std::to_string(limit);
  for (const std::string& id : choice.client_ids) out += "&clientid=" + http::percent_encode(id);
  if (choice.username) out += "&username=" + http::percent_encode(*choice.username);
  if (choice.address) out += "&ip_address=" + http::percent_encode(*choice.address);
  return out;
}

std::string choice_json(const SessionChoice& choice) {
  json::object out;
  if (!choice.client_ids.empty()) out["clientids"] = json::array(choice.client_ids.begin(), choice.client_ids.end());
  if (choice.username) out["username"] = *choice.username;
  if (choice.address) out["ip_address"] = *choice.address;
  return json_text(out);
}

Result<uint64_t> removed_clients(std::string_view document) {
  boost::system::error_code failed;
  const json::value parsed = json::parse(document, failed);
  const json::value* removed = !failed && parsed.is_object() ? parsed.get_object().if_contains("removed") : nullptr;
  if (!removed || !removed->is_number()) return fail(errors::malformed, "the answer has no number of sessions");
  return removed->to_number<uint64_t>(failed);
}

Result<std::string> clients_text(std::string_view document) {
  return table_text<kSessionColumns>(document,
                                     {{"clientid", "client"},
                                      {"username", "user"},
                                      {"mountpoint", "mountpoint"},
                                      {"ip_address", "address"},
                                      {"connected", "connected"},
                                      {"disconnected_at", "offline since"},
                                      {"subscriptions_cnt", "subscriptions"},
                                      {"mqueue_len", "waiting"},
                                      {"node", "node"}},
                                     "no sessions");
}

Result<std::string> subscriptions_text(std::string_view document) {
  return table_text<kSubscriptionColumns>(document, {{"clientid", "client"}, {"topic", "filter"}, {"qos", "qos"}},
                                          "no subscriptions");
}

Result<std::string> client_subscriptions_text(std::string_view document) {
  return table_text<kSubscriptionColumns>(document, {{"topic", "subscription"}, {"qos", "qos"}}, "no subscriptions");
}

}  // namespace ph::admin
