// The table of all causes for which the broker refuses something to a client, or ends its connection or session. The
// log line and the reason code of each such decision follow from its row (docs/client_log.md).
//
// Other programs read the names of events and reasons, so a change of one needs an upgrade step.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/log.h"
#include "codec/mqtt/reason.h"

namespace ph::broker {

enum class Cause : uint8_t {
  // CONNECT
  connect_rate,
  connect_timeout,
  login_timeout,
  node_stopping,
  node_evacuating,
  node_overloaded,
  client_id_prefix,
  authentication_method,
  bad_login,
  bad_token,
  bad_username,
  banned,
  web_page,
  listener_full,
  wills_full,
  sessions_full,
  session_of_other_user,
  session_unavailable,
  // Requests
  bad_packet,
  will_denied,
  publish_denied,
  publish_dropped,
  delayed_denied,
  broker_overloaded,
  disk_full,
  retained_full,
  delayed_full,
  route_refused,
  subscription_denied,
  subscription_narrowed,
  subscriptions_full,
  filter_too_deep,
  filter_exclusive,
  // Ends
  keep_alive_timeout,
  session_taken_over,
  credentials_expired,
  not_reading,
  transport_failed,
  memory_short,
  kicked,
  session_removed,
  listener_removed,
  listener_changed,
  rules_changed,
  newly_banned,
  server_shutting_down,
  redirected,
  failed_over,
  messages_missed,
  birth_needed,
  exclusive_revoked,
  evicted_for_disk,
  evicted_for_session,
  count_,
};
inline constexpr size_t kCauses = static_cast<size_t>(Cause::count_);

struct CauseKind {
  std::string_view event;
  std::string_view reason;
  LogLevel level = LogLevel::info;
  mqtt::ReasonCode code{};  // of CONNACK or DISCONNECT
  std::string_view detail;
};

/// Long function: it is the table. As a switch, it does not compile if a cause has no row.
constexpr CauseKind kind_of(Cause cause) {
  using enum LogLevel;
  using Code = mqtt::ReasonCode;
  constexpr std::string_view kRefused = "client_refused", kClosed = "client_closed";
  // clang-format off
  switch (cause) {
    case Cause::connect_rate:
      return {kRefused, "connect_rate", info, Code::connection_rate_exceeded,
              "new connections exceed listener.connect_rate_max"};
    case Cause::connect_timeout:
      return {kRefused, "connect_timeout", info, Code::unspecified_error,
              "the client has not sent CONNECT, or the rest of its login, within broker.connect_timeout"};
    case Cause::login_timeout:
      return {kRefused, "login_timeout", warn, Code::server_unavailable,
              "the broker could not check the login and open the session within broker.connect_timeout"};
    case Cause::node_stopping:
      return {kRefused, "node_stopping", info, Code::server_unavailable, "the node is stopping"};
    case Cause::node_evacuating:
      return {kRefused, "node_evacuating", info, Code::use_another_server, "the node sends clients to other nodes"};
    case Cause::node_overloaded:
      return {kRefused, "node_overloaded", warn, Code::server_busy,
              "the broker is short of memory or CPU time, or its disk is far behind"};
    case Cause::client_id_prefix:
      return {kRefused, "client_id_prefix", info, Code::not_authorized,
              "the id does not begin with listener.clientid_prefix"};
    case Cause::authentication_method:
      return {kRefused, "authentication_method", info, Code::bad_authentication_method,
              "the listener does not offer this method"};
    case Cause::bad_login:
      return {"login_refused", "not_authorized", info, Code::not_authorized, ""};
    case Cause::bad_token:
      return {"token_refused", "bad_token", info, Code::bad_user_name_or_password, ""};
    case Cause::bad_username:
      return {kRefused, "bad_username", info, Code::bad_user_name_or_password,
              "the verified user name is too long, or has control characters"};
    case Cause::banned:
      return {"client_banned", "banned", info, Code::banned, "see posthouse ban list"};
    case Cause::web_page:
      return {"web_page_refused", "web_page", info, Code::not_authorized,
              "add the origin to listener.origins, or let the page log in"};
    case Cause::listener_full:
      return {kRefused, "listener_full", warn, Code::quota_exceeded,
              "listener.connections_max is reached, and this user has most of the connections"};
    case Cause::wills_full:
      return {kRefused, "wills_full", warn, Code::quota_exceeded, "the memory for wills has no room for this one"};
    case Cause::sessions_full:
      return {kRefused, "sessions_full", warn, Code::quota_exceeded,
              "broker.sessions_max is reached, or the share of this user or address"};
    case Cause::session_of_other_user:
      return {"session_denied", "session_of_other_user", info, Code::not_authorized,
              "another user has a session with this id; see posthouse clients remove"};
    case Cause::session_unavailable:
      return {kRefused, "session_unavailable", warn, Code::server_unavailable,
              "the cluster cannot open the session on this node now; see posthouse cluster status"};

    case Cause::bad_packet:
      return {"client_packet_refused", "protocol_error", warn, Code::protocol_error, ""};
    case Cause::will_denied:
      return {"will_denied", "will_denied", info, Code::not_authorized,
              "the client may not publish to the topic of its will"};
    case Cause::publish_denied:
      return {"publish_denied", "not_authorized", info, Code::not_authorized,
              "the client may not publish to this topic"};
    case Cause::publish_dropped:
      return {"publish_denied", "dropped_silently", warn, Code::not_authorized,
              "the client may not publish to this topic, and MQTT 3 cannot tell it so"};
    case Cause::delayed_denied:
      return {"delayed_message_denied", "not_authorized", info, Code::not_authorized,
              "the client may no longer publish to this topic"};
    case Cause::broker_overloaded:
      return {"publish_refused", "broker_overloaded", warn, Code::quota_exceeded,
              "the broker is short of memory or CPU time"};
    case Cause::disk_full:
      return {"publish_refused", "disk_full", warn, Code::quota_exceeded,
              "the disk, or the spool for another node, is full"};
    case Cause::retained_full:
      return {"publish_refused", "retained_full", warn, Code::quota_exceeded,
              "broker.retained_max is reached, or the share of this user"};
    case Cause::delayed_full:
      return {"publish_refused", "delayed_full", warn, Code::quota_exceeded,
              "too many delayed messages are waiting; see broker.delayed_max"};
    case Cause::route_refused:
      return {"publish_refused", "route_refused", warn, Code::quota_exceeded,
              "the spool of a route is full, its disk has failed, or the message is too large for it"};
    case Cause::subscription_denied:
      return {"subscription_denied", "not_authorized", warn, Code::not_authorized,
              "the client may not subscribe to this filter"};
    case Cause::subscription_narrowed:
      return {"subscription_narrowed", "not_authorized", warn, Code::not_authorized,
              "a rule now denies some topics of this filter"};
    case Cause::subscriptions_full:
      return {"subscription_refused", "subscriptions_full", warn, Code::quota_exceeded,
              "broker.subscriptions_max is reached, or the memory of this user is used up"};
    case Cause::filter_too_deep:
      return {"subscription_refused", "filter_too_deep", warn, Code::topic_filter_invalid,
              "the filter is empty or too long; see broker.topic_levels_max and broker.wildcard_levels_max"};
    case Cause::filter_exclusive:
      return {"subscription_refused", "filter_exclusive", info, Code::quota_exceeded,
              "another session holds this exclusive subscription"};

    case Cause::keep_alive_timeout:
      return {kClosed, "keep_alive_timeout", info, Code::keep_alive_timeout,
              "no packet has arrived for one and a half times the keep-alive"};
    case Cause::session_taken_over:
      return {kClosed, "session_taken_over", info, Code::session_taken_over,
              "a new connection has the same client id; if this repeats, two devices share it"};
    case Cause::credentials_expired:
      return {kClosed, "credentials_expired", info, Code::not_authorized, "its token or login has expired"};
    case Cause::not_reading:
      return {kClosed, "not_reading", warn, Code::quota_exceeded, "the client does not take its output"};
    case Cause::transport_failed:
      return {kClosed, "transport_failed", info, Code::unspecified_error, ""};
    case Cause::memory_short:
      return {kClosed, "memory_short", warn, Code::quota_exceeded,
              "the broker is short of memory, and this connection is among the largest"};
    case Cause::kicked:
      return {kClosed, "kicked", info, Code::administrative_action, "an operator has disconnected the client"};
    case Cause::session_removed:
      return {kClosed, "session_removed", info, Code::administrative_action, "an operator has removed the session"};
    case Cause::listener_removed:
      return {kClosed, "listener_removed", info, Code::administrative_action, "a reload has removed its listener"};
    case Cause::listener_changed:
      return {kClosed, "listener_changed", info, Code::not_authorized,
              "after a reload or a change of keys, the listener no longer accepts its login"};
    case Cause::rules_changed:
      return {kClosed, "rules_changed", info, Code::not_authorized,
              "its user has changed, or a rule has ended a shared or exclusive subscription"};
    case Cause::newly_banned:
      return {"client_banned", "banned", info, Code::administrative_action, "a new ban has ended the connection"};
    case Cause::server_shutting_down:
      return {kClosed, "server_shutting_down", info, Code::server_shutting_down, "the node is stopping"};
    case Cause::redirected:
      return {kClosed, "redirected", info, Code::use_another_server, "the node sends clients to other nodes"};
    case Cause::failed_over:
      return {kClosed, "failed_over", warn, Code::server_busy, "another node has taken the sessions of this one"};
    case Cause::messages_missed:
      return {kClosed, "messages_missed", warn, Code::unspecified_error,
              "messages for this subscriber were lost, and MQTT has no other way to tell it"};
    case Cause::birth_needed:
      return {kClosed, "birth_needed", info, Code::server_busy,
              "another site has published its will, so it has to announce itself again"};
    case Cause::exclusive_revoked:
      return {"exclusive_subscription_revoked", "exclusive_revoked", warn, Code::quota_exceeded,
              "a session on another node holds this exclusive subscription"};
    case Cause::evicted_for_disk:
      return {"session_evicted_for_disk", "evicted_for_disk", warn, Code::quota_exceeded,
              "the queues of sessions have used up their disk space"};
    case Cause::evicted_for_session:
      return {"session_evicted", "evicted_for_session", info, Code::quota_exceeded,
              "the offline session has made room for a new one; see broker.sessions_max"};
    case Cause::count_:
      break;
  }
  // clang-format on
  return {};
}

}  // namespace ph::broker
