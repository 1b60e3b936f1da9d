#include "sim/cluster_history.h"

#include <algorithm>
#include <set>
#include <span>

#include <fmt/core.h>

#include "codec/mqtt/text.h"

namespace ph::sim {
namespace {

constexpr Duration kDelayMax = 1s;       // of any action, without a fault
constexpr Duration kPeerAckWait = 2s;    // of a PUBACK for a peer
constexpr Duration kRoutesWait = 250ms;  // of a SUBACK for a peer
constexpr Duration kMoveMax = 1500ms;    // with repeated claims
constexpr ByteView kGroup = "$share/group/";

bool is_member(const ClientHistory& client) {
  return client.options.filter.starts_with(kGroup);
}

bool subscribes(const ClientHistory& client, const std::string& topic) {
  const ByteView filter = ByteView(client.options.filter).substr(is_member(client) ? kGroup.size() : 0);
  return !filter.empty() && mqtt::matches(filter, topic);
}

std::span<const Visit> visits(const ClientHistory& client, size_t first, size_t last) {
  return std::span(client.visits).subspan(first, last + 1 - first);
}

bool on_one_node(std::span<const Visit> list) {
  return std::ranges::all_of(list, [&](const Visit& v) { return !v.sent_connect || v.host == list.front().host; });
}

/// Returns the visit in which the client's last session has subscribed; null if there is none. A session that the
/// cluster started in place of an absent one does not count, because the two are merged.
const Visit* last_subscription(const ClientHistory& client) {
  const Visit* found = nullptr;
  for (const Visit& visit : client.visits) {
    if (visit.clean) found = nullptr;
    if (!found && visit.subscribed != kNever) found = &visit;
    if (visit.ending == Ending::session_ended) found = nullptr;
  }
  return found;
}

class Checks {
 public:
  explicit Checks(const ClusterHistory& history) : run_(history) {
    for (const ClientHistory* client : run_.clients)
      for (const Receipt& receipt : client->received) receipts_[client][receipt.token].push_back(&receipt);
  }

  std::vector<std::string> run() && {
    for (const ClientHistory* client : run_.clients) {
      for (const std::string& error : client->protocol_errors) failed_.push_back(error);
      check_connections(*client);
      check_sessions(*client);
      check_acknowledgements(*client);
      check_group(*client);
      if (client->options.filter.empty()) continue;
      check_deliveries(run_.events, *client);
      for (const ClientHistory* publisher : run_.clients) {
        check_deliveries(*publisher, *client);
        check_order(*publisher, *client);
        check_wills(*publisher, *client);
      }
    }
    check_counts();
    check_retained();
    return std::move(failed_);
  }

 private:
  using Receipts = std::vector<const Receipt*>;

  template <class... Arguments>
  void fail(const char* format, const Arguments&... arguments) {
    failed_.push_back(fmt::vformat(format, fmt::make_format_args(arguments...)));
  }

  const Receipts& receipts(const ClientHistory& client, const std::string& token) { return receipts_[&client][token]; }

  /// Returns whether a CONNECT that the client has given up may have been processed after that of the visit.
  bool late_connect(const ClientHistory& client, const Visit& visit, bool only_clean = false) const {
    return std::any_of(client.visits.data(), &visit, [&](const Visit& v) {
      return v.sent_connect && v.accepted == kNever && (v.clean || !only_clean) &&
             (v.ended + kDelayMax > visit.began || run_.disturbed(v.host, v.host, v.began, v.ended));
    });
  }

  /// Returns whether the client may have had sessions on two nodes at the same time, at or before the visit.
  bool split(const ClientHistory& client, size_t last) const {
    if (on_one_node(visits(client, 0, last))) return false;
    return std::ranges::any_of(visits(client, 1, last), [&](const Visit& v) {
      const bool fresh = v.sent_connect && !v.session_present;
      return fresh && (!refuses_absent(client) || ends_sessions(client)) &&
             run_.disturbed(v.began, std::min(v.accepted, v.ended) + kDelayMax);
    });
  }

  bool refuses_absent(const ClientHistory& client) const {
    return run_.absent_session == "refuse" || (run_.absent_session == "auto" && client.options.qos == 2);
  }

  static bool ends_sessions(const ClientHistory& client) {
    return std::ranges::any_of(client.visits, [](auto& v) { return v.clean || v.ending == Ending::session_ended; });
  }

  /// Returns whether the client may have changed to another session after the visit `first`, up to the visit `last`.
  bool changed_session(const ClientHistory& client, size_t first, size_t last) const {
    const auto fresh = [](const Visit& v) { return v.accepted != kNever && !v.session_present; };
    return first != last && (split(client, last) || std::ranges::any_of(visits(client, first + 1, last), fresh));
  }

  /// Returns how often the cluster may have accepted the message as a new one.
  uint64_t copies(const ClientHistory& publisher, const Publication& m) const {
    return m.qos == 2 && !changed_session(publisher, m.first_visit, m.last_visit) ? 1 : m.sent;
  }

  /// Returns whether the subscription was in effect on the node at this time.
  bool in_effect(const Visit& subscription, const std::string& node, Instant time) const {
    const bool timed_out = subscription.subscribed - subscription.accepted >= kRoutesWait;
    const Instant from = subscription.subscribed + (timed_out ? kDelayMax : 0s);
    return time > from &&
           (!run_.disturbed(subscription.host, node, subscription.began, from) || !run_.disturbed(time, time));
  }

  bool owed(const ClientHistory& publisher, const Publication& m, const ClientHistory& subscriber) const {
    const Visit* subscription = last_subscription(subscriber);
    if (!subscription || m.sent == 0 || (m.qos > 0 && m.acknowledged == kNever)) return false;
    const bool kicked = subscription->reason == mqtt::ReasonCode::session_taken_over;
    if (kicked && late_connect(subscriber, *subscription, true)) return false;
    // In a partition, the clocks decide whether a clean start came before a session or has ended it.
    if (run_.clock_offset_max > 0s && subscriber.options.durable && ends_sessions(subscriber) &&
        split(subscriber, subscriber.visits.size() - 1))
      return false;
    if (m.qos == 0 && publisher.visits[m.first_visit].ending != Ending::none) return false;
    return std::ranges::all_of(visits(publisher, m.first_visit, m.last_visit),
                               [&](const Visit& v) { return in_effect(*subscription, v.host, m.first_sent); });
  }

  /// A connection ends only with its node, or by another CONNECT of its client. A CONNECT fails or is slow only during
  /// a fault.
  void check_connections(const ClientHistory& client) {
    for (const Visit& v : client.visits) {
      const Instant answered = std::min(v.accepted, v.ended);
      if (client.options.durable && !v.clean && answered - v.began > kMoveMax && !run_.disturbed(v.began, answered))
        fail("slow move: {} at {}", client.options.name, seconds_text(v.began));
      if (v.ending != Ending::closed && v.ending != Ending::timeout) continue;
      if (run_.crashed(v.host, v.began, v.ended) || v.reason == mqtt::ReasonCode::server_shutting_down) continue;
      if (v.ending == Ending::timeout && run_.disturbed(v.host, v.host, v.began, v.ended)) continue;
      if (v.accepted == kNever && run_.disturbed(v.began, v.ended)) continue;
      if (v.ending == Ending::closed && late_connect(client, v)) continue;
      // Of two sessions of one client, the older one can remain if the clock of its node is ahead, or if a crash has
      // kept its stamp from the disk.
      if ((run_.clock_offset_max > 0s || run_.crashed("")) && v.reason == mqtt::ReasonCode::session_taken_over &&
          split(client, &v - client.visits.data()))
        continue;
      fail("disconnected: {} by {} at {} with reason {:#x}", client.options.name, v.host, seconds_text(v.ended),
           static_cast<int>(v.reason));
    }
  }

  /// A durable session is present on each node until its client ends it, and completes each QoS 2 exchange.
  void check_sessions(const ClientHistory& client) {
    bool exists = false;
    for (const Visit& v : client.visits) {
      if (v.clean) exists = false;
      if (v.accepted == kNever) continue;
      if (v.clean && v.session_present) fail("session kept: {} at {}", client.options.name, seconds_text(v.accepted));
      const bool may_be_absent = (!refuses_absent(client) || ends_sessions(client)) && !on_one_node(client.visits) &&
                                 run_.disturbed(v.began, v.accepted);
      if (exists && !v.session_present && !may_be_absent && !late_connect(client, v, true))
        fail("session lost: {} at {}", client.options.name, seconds_text(v.accepted));
      exists = v.ending != Ending::session_ended;
    }
    if (!client.awaiting_release.empty() && !ends_sessions(client) &&
        !(run_.crashed("") && split(client, client.visits.size() - 1)))
      fail("no PUBREL: for {} with packet id {}", client.options.name, *client.awaiting_release.begin());
  }

  /// A fault of a peer delays an acknowledgement by a limited time, and only if the publisher has subscribers there.
  void check_acknowledgements(const ClientHistory& publisher) {
    const bool local = on_one_node(publisher.visits) && std::ranges::all_of(publisher.published, [&](const auto& m) {
                         return !m.retain && std::ranges::all_of(run_.clients, [&](const ClientHistory* c) {
                           return c == &publisher || !subscribes(*c, m.topic);
                         });
                       });
    for (const Publication& m : publisher.published) {
      if (m.qos == 0 || m.sent == 0 || m.refused) continue;
      const Visit& visit = publisher.visits[m.first_visit];
      const Instant end = std::min(m.acknowledged, visit.ended);
      if (run_.disturbed(visit.host, visit.host, m.first_sent, end)) continue;
      const bool waits = !local && run_.waits_for_peers && run_.disturbed(m.first_sent, end);
      if (end - m.first_sent > kDelayMax + (waits ? kPeerAckWait : 0s))
        return fail("stalled: {} from {} to {}", m.token, seconds_text(m.first_sent), seconds_text(end));
    }
  }

  /// Each acknowledged message reaches each durable session, and no message arrives more often than its QoS permits.
  void check_deliveries(const ClientHistory& publisher, const ClientHistory& subscriber) {
    const std::string& name = subscriber.options.name;
    for (const Publication& m : publisher.published) {
      if (m.retain) continue;
      const Receipts& got = receipts(subscriber, m.token);
      if (!subscribes(subscriber, m.topic)) {
        if (!got.empty()) fail("not subscribed: {} at {}", m.token, name);
      } else if (!got.empty()) {
        const bool each_node = &publisher == &run_.events && may_forget_event(m, subscriber, *got.back());
        if (distinct(subscriber, got) > (each_node ? publisher.visits.size() : copies(publisher, m)))
          fail("duplicate: {} at {}", m.token, name);
        check_clean_start(m, subscriber, *got.back());
      } else if (!is_member(subscriber) && owed(publisher, m, subscriber)) {
        if (!subscriber.options.durable)
          note_missing(publisher, m, subscriber);
        else if (m.qos > 0)
          fail("lost: {} for {}", m.token, name);
      }
    }
  }

  /// Returns whether the copies of an event from several nodes may have reached different processes.
  bool may_forget_event(const Publication& event, const ClientHistory& subscriber, const Receipt& last) const {
    return !on_one_node(visits(subscriber, 0, last.visit)) ||
           run_.crashed(subscriber.visits[0].host, event.first_sent, last.at);
  }

  /// Counts the receipts of one message without the permitted repetitions.
  uint64_t distinct(const ClientHistory& subscriber, const Receipts& got) const {
    uint64_t count = got.empty() ? 0 : 1;
    for (size_t i = 1; i < got.size(); ++i) {
      const Receipt &before = *got[i - 1], &again = *got[i];
      const bool crashed = std::ranges::any_of(std::span(got).first(i), [&](const Receipt* r) {
        return run_.crashed(subscriber.visits[r->visit].host, subscriber.visits[r->visit].began, again.at);
      });
      const bool resent = again.qos == 1 && again.visit != got[0]->visit && (again.dup || crashed);
      count += !resent && !changed_session(subscriber, before.visit, again.visit);
    }
    return count;
  }

  /// After a clean start, a client gets no message of its earlier session.
  void check_clean_start(const Publication& m, const ClientHistory& subscriber, const Receipt& receipt) {
    if (is_member(subscriber) || !subscriber.options.durable) return;
    for (const Visit& v : visits(subscriber, 0, receipt.visit))
      if (v.clean && v.accepted != kNever && m.acknowledged + kDelayMax < v.began &&
          !run_.disturbed(m.first_sent, receipt.at))
        fail("survived a clean start: {} at {}", m.token, subscriber.options.name);
  }

  /// A message for a memory session is missing only after a fault between the two nodes.
  void note_missing(const ClientHistory& publisher, const Publication& m, const ClientHistory& subscriber) {
    const std::string& to = subscriber.visits.back().host;
    const auto tried = visits(publisher, m.first_visit, m.last_visit);
    const Instant end = (m.qos == 0 ? m.first_sent : m.acknowledged) + kDelayMax;
    const auto disturbed = [&](const Visit& v) { return run_.disturbed(v.host, to, m.first_sent, end); };
    const bool peer_had_it = m.qos > 0 && run_.waits_for_peers && m.sent == 1 &&
                             !run_.disturbed(tried[0].host, to, m.first_sent, m.acknowledged);
    if (!run_.small_spools && (peer_had_it || std::ranges::none_of(tried, disturbed)))
      fail("lost: {} for the memory session {}", m.token, subscriber.options.name);
    else if (on_one_node(tried))
      missing_[{tried[0].host, to}].insert(m.token);
  }

  /// Each message that is missing at a memory session is counted.
  void check_counts() {
    for (const auto& [nodes, counted] : run_.dropped) {
      if (run_.crashed(nodes.first)) continue;
      const size_t missing = missing_[nodes].size();
      const bool replaced = run_.replaced.contains(nodes.second);
      if (replaced && std::ranges::any_of(run_.faults, &ClusterHistory::Fault::crash)) continue;  // with the counters
      if (missing > counted + (replaced ? run_.dropped_later : 0) ||
          (missing < counted && run_.exact_counts && !run_.crashed(nodes.second)))
        fail("miscounted: {} has dropped {} for {}, and {} are missing", nodes.first, counted, nodes.second, missing);
    }
  }

  /// The messages of one publisher with one QoS arrive in their order.
  void check_order(const ClientHistory& publisher, const ClientHistory& subscriber) {
    if (is_member(subscriber)) return;
    std::pair<const Publication*, const Receipt*> last[3] = {};
    for (const Publication& m : publisher.published) {
      const Receipts& got = receipts(subscriber, m.token);
      if (got.empty() || m.retain || m.topic == "m/tapped") continue;  // a tap delays its topics on a single node, too
      const auto [earlier, receipt] = std::exchange(last[m.qos], {&m, got[0]});
      if (!earlier || (!subscriber.options.durable && receipt->visit != got[0]->visit)) continue;
      if (receipt > got[0] && !may_overtake(publisher, *earlier, m, subscriber, *receipt))
        fail("order: {} before {} at {}", m.token, earlier->token, subscriber.options.name);
    }
  }

  bool may_overtake(const ClientHistory& publisher, const Publication& earlier, const Publication& later,
                    const ClientHistory& subscriber, const Receipt& of_earlier) const {
    const bool disturbed = run_.disturbed(earlier.first_sent, of_earlier.at);
    const bool moved = !on_one_node(visits(subscriber, 0, of_earlier.visit));
    const bool unconfirmed = earlier.acknowledged > later.first_sent;
    if (!on_one_node(visits(publisher, earlier.first_visit, later.last_visit)) &&
        (disturbed || moved || unconfirmed || !run_.waits_for_peers))
      return true;
    // The first copy of a repeated message may have had no subscriber yet, or may have been dropped or refused.
    if (earlier.sent > 1 && (!subscriber.options.durable || ends_sessions(subscriber) || run_.small_spools))
      return true;
    if (earlier.qos == 0 && earlier.first_visit != later.first_visit) return true;
    if (!moved || !disturbed) return false;
    if (run_.fence_timeouts > 0 || run_.crashed("") || split(subscriber, of_earlier.visit)) return true;
    // The publisher's node may have missed moves, or may have sent no fence, while it could not reach the session.
    return std::ranges::any_of(visits(subscriber, 0, of_earlier.visit), [&](const Visit& v) {
      return run_.disturbed(publisher.visits[earlier.last_visit].host, v.host, earlier.first_sent, of_earlier.at);
    });
  }

  /// Each message for the shared group reaches a member. With QoS 2 it reaches only one.
  void check_group(const ClientHistory& publisher) {
    for (const Publication& m : publisher.published) {
      bool is_owed = false, arrived = false;
      uint64_t count = 0;
      for (const ClientHistory* member : run_.clients) {
        if (!is_member(*member) || !subscribes(*member, m.topic)) continue;
        const Receipts& got = receipts(*member, m.token);
        arrived |= !got.empty();
        if (ends_sessions(*member)) continue;  // its unacknowledged messages go to another member
        is_owed |= m.qos > 0 && owed(publisher, m, *member);
        count += distinct(*member, got);
      }
      if (is_owed && !arrived) fail("lost: {} for the group", m.token);
      // QoS 1 is sent before its member has it on disk, so a restart can select another member.
      const bool may_repeat = m.qos == 1 && run_.crashed("", m.first_sent);
      if (count > copies(publisher, m) && !may_repeat) fail("duplicate: {} in the group", m.token);
    }
  }

  /// A will is published once if its connection ends without DISCONNECT. A session move publishes no delayed will.
  void check_wills(const ClientHistory& client, const ClientHistory& subscriber) {
    if (client.options.will_topic.empty() || !subscribes(subscriber, client.options.will_topic)) return;
    for (size_t i = 0; i < client.visits.size(); ++i) {
      const Visit& v = client.visits[i];
      const std::string token = client.will_token(i);
      const uint64_t count = distinct(subscriber, receipts(subscriber, token));
      const bool crashed = run_.crashed(v.host, v.began);
      const bool orderly = v.ending == Ending::disconnected || v.ending == Ending::session_ended;
      const bool overtaken = i + 1 < client.visits.size() && client.visits[i + 1].began < v.ended + 50ms;
      const bool delayed = client.options.will_delay > 0;
      const bool forbidden = v.ending == Ending::none || (delayed && !ends_sessions(client)) ||
                             (orderly && !overtaken && !run_.disturbed(v.host, v.host, v.began, v.ended + kDelayMax));
      const Visit* subscription = last_subscription(subscriber);
      const bool due = !forbidden && !orderly && !delayed && v.accepted != kNever && subscriber.options.durable &&
                       subscription && in_effect(*subscription, v.host, v.began);
      if (count > 0 && forbidden) fail("will published: {}", token);
      if (count > 1 && !crashed) fail("will repeated: {} at {}", token, subscriber.options.name);
      if (count == 0 && due && !crashed) fail("will lost: {} for {}", token, subscriber.options.name);
    }
  }

  /// All nodes have the same retained messages, and no acknowledged later message had replaced or deleted them.
  void check_retained() {
    if (run_.retained.empty()) return;
    const auto& [first, kept] = *run_.retained.begin();
    for (const auto& [node, tokens] : run_.retained)
      if (tokens != kept) fail("retained: {} and {} differ", first, node);
    std::map<std::string, Instant> last_write, kept_written;
    for (const ClientHistory* client : run_.clients)
      for (const Publication& m : client->published) {
        if (!m.retain) continue;
        if (m.acknowledged != kNever) last_write[m.topic] = std::max(last_write[m.topic], m.first_sent);
        if (m.token == (kept.contains(m.topic) ? kept.at(m.topic) : ""))
          kept_written[m.topic] = std::max(kept_written[m.topic], m.sent > 1 ? kNever : m.acknowledged);
      }
    for (const auto& [topic, time] : last_write)
      if (kept_written[topic] + 2 * run_.clock_offset_max + 2ms < time)
        fail("retained: {} lacks the change at {}", topic, seconds_text(time));
  }

  const ClusterHistory& run_;
  std::map<const ClientHistory*, std::map<std::string, Receipts>> receipts_;
  std::map<std::pair<std::string, std::string>, std::set<std::string>> missing_;  // as ClusterHistory::dropped
  std::vector<std::string> failed_;
};

}  // namespace

std::string seconds_text(Instant time) {
  return time == kNever ? "never" : fmt::format("{:.4f}", std::chrono::duration<double>(time - Instant{}).count());
}

bool ClusterHistory::disturbed(Instant from, Instant to) const {
  return std::ranges::any_of(faults, [&](const Fault& f) { return f.from <= to && f.until >= from; });
}

bool ClusterHistory::disturbed(const std::string& a, const std::string& b, Instant from, Instant to) const {
  if (replicated) return disturbed(from, to);
  return std::ranges::any_of(faults, [&](const Fault& f) {
    return f.from <= to && f.until >= from && (f.node == a || f.node == b) &&
           (f.other.empty() || f.other == a || f.other == b);
  });
}

bool ClusterHistory::crashed(const std::string& node, Instant from, Instant to) const {
  if ((node.empty() ? !replaced.empty() : replaced.contains(node)) && disturbed(from, to)) return true;
  return std::ranges::any_of(faults, [&](const Fault& f) {
    return f.crash && f.from >= from && f.from <= to && (node.empty() || f.node == node);
  });
}

std::vector<std::string> ClusterHistory::check() const {
  return Checks(*this).run();
}

std::multimap<Instant, std::string> ClusterHistory::timeline() const {
  static constexpr const char* kEndings[] = {"",        "dropped", "abandoned", "disconnected", "session ended",
                                             "timeout", "closed"};
  std::multimap<Instant, std::string> lines;
  for (const ClientHistory* client : clients) {
    const auto add = [&](Instant time, const Visit& visit, const std::string& text) {
      if (time != kNever) lines.emplace(time, client->options.name + "@" + visit.host + " " + text);
    };
    for (const Visit& v : client->visits) {
      add(v.began, v, fmt::format("connects ({}){}", &v - client->visits.data(), v.clean ? " clean" : ""));
      add(v.accepted, v, v.session_present ? "accepted" : "accepted, new session");
      add(v.subscribed, v, "subscribed");
      add(v.ended, v, fmt::format("{} {:#x}", kEndings[static_cast<int>(v.ending)], static_cast<int>(v.reason)));
    }
    for (const Publication& m : client->published)
      add(m.first_sent, client->visits[m.first_visit],
          fmt::format("sends {} to {}, QoS {}, {} times, acknowledged {}", m.token, m.topic, m.qos, m.sent,
                      seconds_text(m.acknowledged)));
    for (const Receipt& r : client->received)
      add(r.at, client->visits[r.visit], fmt::format("gets {} QoS {}{}", r.token, r.qos, r.dup ? " DUP" : ""));
  }
  return lines;
}

}  // namespace ph::sim
