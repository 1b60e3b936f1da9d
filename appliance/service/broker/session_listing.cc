#include "service/broker/session_listing.h"

#include <algorithm>
#include <charconv>

#include "codec/mqtt/text.h"
#include "core/security/acl.h"
#include "service/broker/client_connection.h"
#include "service/broker/topic_names.h"

namespace ph::broker {
namespace {

using session::SessionName;

/// Returns the address that is known of the client.
std::optional<security::Address> address_of(const Client& client) {
  if (client.connection)
    if (const auto now = security::address_of_peer(client.connection->peer().address)) return now;
  const auto network = security::parse_network(client.session->address());
  return network ? std::optional(network->base) : std::nullopt;
}

/// A choice of sessions whose client ids were examined already.
class OtherConditions {
 public:
  explicit OtherConditions(const port::SessionChoice& choice)
      : choice_(choice), network_(choice.address ? security::parse_network(*choice.address) : std::nullopt) {}

  bool fit(const Client& client) const {
    const session::Session& session = *client.session;
    const std::string& username = session.owner().username;
    if (choice_.connected && *choice_.connected != (client.connection != nullptr)) return false;
    if (choice_.username && username != *choice_.username) return false;
    if (session.client_id().find(choice_.client_id_part) == std::string::npos) return false;
    if (username.find(choice_.username_part) == std::string::npos) return false;
    if (!choice_.address) return true;
    const auto address = address_of(client);
    return network_ && address && network_->contains(*address);
  }

 private:
  const port::SessionChoice& choice_;
  const std::optional<security::Network> network_;
};

/// Calls visit(client) for the chosen sessions from `begin` on, in their order, until it returns false.
template <class Visit>
void for_each_session(const WorkerContext& context, const port::SessionChoice& choice, const SessionName& begin,
                      Visit&& visit) {
  const OtherConditions others(choice);
  /// `only`: client id at which the sessions end; null: all of them.
  const auto visit_from = [&](const SessionName& first, const std::string* only) {
    const auto& all = context.sorted_clients;
    for (auto it = all.lower_bound(first); it != all.end(); ++it) {
      const Client& client = **it;
      if (only && client.session->client_id() != *only) return true;
      if (!client.arriving && others.fit(client) && !visit(client)) return false;
    }
    return true;
  };
  if (choice.client_ids.empty()) {
    visit_from(begin, nullptr);
    return;
  }
  std::vector<std::string> ids = choice.client_ids;
  std::ranges::sort(ids);
  ids.erase(std::ranges::unique(ids).begin(), ids.end());
  for (const std::string& id : ids)
    if (id >= begin.client_id && !visit_from(std::max(begin, SessionName{id, {}}), &id)) return;
}

SessionName name_of(const std::optional<port::ListPosition>& position) {
  return position ? SessionName{position->client_id, position->mountpoint} : SessionName{};
}

bool chosen(const std::string& filter, const session::Subscription& subscription,
            const port::SubscriptionChoice& choice) {
  if (choice.qos && subscription.qos != *choice.qos) return false;
  const auto shared = mqtt::shared_filter(filter);
  // The list of topics has filters without their prefixes, and each of its rows must lead to the subscribers.
  const ByteView plain = shared ? shared->filter : exclusive_filter(filter).value_or(filter);
  if (choice.filter && filter != *choice.filter && plain != *choice.filter) return false;
  if (choice.share_group && (!shared || shared->group != *choice.share_group)) return false;
  return !choice.topic || mqtt::matches(plain, *choice.topic);
}

port::ConnectionRow row_of(const ClientConnection& connection, const session::Clock& clock) {
  const port::Peer& peer = connection.peer();
  port::ConnectionRow row;
  const char* const end = peer.address.data() + peer.address.size();
  std::from_chars(peer.address.data() + peer.address.rfind(':') + 1, end, row.port);
  row.protocol_level = static_cast<uint8_t>(connection.version());
  row.keep_alive = connection.keep_alive();
  row.bridge = !connection.bridge_state.empty();
  row.listener = connection.listener->name;
  if (peer.accepted != Instant{}) row.since = clock.wall_of(peer.accepted);
  return row;
}

port::SessionRow row_of(const WorkerContext& context, const Client& client) {
  session::Session& s = *client.session;
  const session::Clock clock{context.loop.now(), context.loop.wall_now()};
  port::SessionRow row{s.client_id(), s.owner().username, s.owner().mountpoint, s.address(),
                       s.attached(),  std::nullopt,       s.expiry(),           s.subscriptions().size(),
                       s.queued(),    s.in_flight(),      s.awaiting_release()};
  if (const auto address = address_of(client)) row.address = address->to_string();
  if (client.connection) row.connection = row_of(*client.connection, clock);
  if (!s.attached()) row.disconnected_at = clock.wall_of(s.detached_at());
  return row;
}

}  // namespace

std::vector<const Client*> find_sessions(const WorkerContext& context, const port::SessionChoice& choice) {
  std::vector<const Client*> out;
  for_each_session(context, choice, {}, [&](const Client& client) {
    out.push_back(&client);
    return true;
  });
  return out;
}

port::SessionList list_sessions(const WorkerContext& context, const port::SessionChoice& choice,
                                const port::ListPage& page) {
  port::SessionList out;
  for_each_session(context, choice, name_of(page.after), [&](const Client& client) {
    if (page.after && client.name() == name_of(page.after)) return true;
    out.more = out.rows.size() == page.skip + page.rows_max;
    if (!out.more) out.rows.push_back(row_of(context, client));
    return !out.more;
  });
  if (choice.empty())
    out.count = context.sorted_clients.size();
  else if (page.count)
    out.count = find_sessions(context, choice).size();
  return out;
}

port::SubscriptionList list_subscriptions(const WorkerContext& context, const port::SubscriptionChoice& choice,
                                          const port::ListPage& page) {
  port::SessionChoice sessions;
  if (choice.client_id) sessions.client_ids.push_back(*choice.client_id);
  port::SubscriptionList out;
  if (!choice.client_id && !choice.filter && !choice.topic && !choice.qos) out.count = context.counters.subscriptions;
  for_each_session(context, sessions, name_of(page.after), [&](const Client& client) {
    auto& all = client.session->subscriptions();
    const bool begun = page.after && client.name() == name_of(page.after);
    for (auto it = begun ? all.upper_bound(page.after->filter) : all.begin(); it != all.end(); ++it) {
      const auto& [filter, subscription] = *it;
      if (!chosen(filter, subscription, choice)) continue;
      out.more = out.rows.size() == page.skip + page.rows_max;
      if (out.more) return false;
      out.rows.push_back({client.session->client_id(), client.session->owner().mountpoint, filter, subscription.qos,
                          subscription.no_local, subscription.retain_as_published});
    }
    return true;
  });
  return out;
}

std::vector<port::ClientTraffic> list_top_clients(const Connections& connections, Instant now) {
  constexpr uint64_t kQuietBytes = 4096;  // CONNECT, SUBSCRIBE and PINGREQ of an ordinary client
  struct Active : RecentInput::Sum {
    const Client* client = nullptr;
  };
  std::vector<Active> active;
  for (const auto& [id, connection] : connections.all()) {
    const RecentInput::Sum sum = connection->recent.sum(now);
    if (connection->client && (sum.messages > 0 || sum.bytes > kQuietBytes))
      active.push_back({sum, connection->client});
  }
  port::keep_top_clients(active);
  std::vector<port::ClientTraffic> out;
  for (const Active& each : active) {
    const session::Session& s = *each.client->session;
    const auto address = address_of(*each.client);
    out.push_back({s.client_id(), s.owner().username, address ? address->to_string() : "", each.messages, each.bytes});
  }
  return out;
}

std::optional<port::QueuedMessages> list_queued(const WorkerContext& context, const std::string& client_id,
                                                bool in_flight) {
  using port::QueuedMessages;
  const std::vector<const Client*> found = find_sessions(context, {.client_ids = {client_id}});
  if (found.empty()) return std::nullopt;
  const session::Session& s = *found.front()->session;
  const session::Clock clock{context.loop.now(), context.loop.wall_now()};
  QueuedMessages out{.count = in_flight ? s.in_flight() : s.queued()};
  for (const session::KeptEntry& entry : s.first_entries(in_flight, QueuedMessages::kRowsMax))
    if (const session::Message* m = entry.message.get())
      out.rows.push_back({m->topic, std::string(m->payload.view().substr(0, QueuedMessages::kPayloadMax)),
                          m->payload.size(), entry.qos, entry.retain, entry.packet_id, clock.wall_of(m->received)});
  return out;
}

}  // namespace ph::broker
