// Broker options and statistics.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/limits.h"
#include "core/mqtt_topics/shared_group.h"
#include "core/mqtt_topics/topic_rewrite.h"
#include "core/security/flapping.h"
#include "core/security/jwt.h"
#include "core/security/policy.h"
#include "core/session/channel.h"
#include "core/session/session.h"
#include "core/settings/broker.h"
#include "core/settings/listener_settings.h"
#include "port/crypto.h"
#include "port/network.h"
#include "service/broker/http_authorizer.h"
#include "service/broker/http_check.h"
#include "service/broker/session_quota.h"

namespace ph::broker {

using settings::AuthMethod;
using settings::CertificateAs;

struct ListenerRates;

/// A listener of the configuration with what follows from it.
struct ListenerOptions : settings::Listener {
  ListenerOptions() = default;
  /// `anonymous`: as allow_anonymous. Without a value, clients of this machine need no credentials.
  ListenerOptions(port::Endpoint at, std::shared_ptr<port::TlsContext> context, uint32_t connections = 10'000,
                  std::optional<bool> anonymous = {})
      : endpoint(std::move(at)), tls_context(std::move(context)) {
    connections_max = connections;
    allow_anonymous = anonymous;
  }

  port::Endpoint endpoint;                        // of `bind`
  std::shared_ptr<port::TlsContext> tls_context;  // null: neither `tls` nor `psk`
  std::shared_ptr<ListenerRates> rates;           // of all workers together; set by the Broker. Identifies the listener
  bool for_operators = false;  // a Unix socket whose mode decides which users may connect; no rules apply to them
  bool for_gateways = false;   // no socket: the link has verified the name and the grant (gateway_sessions.h)

  /// `address`: of the client; nullopt for a Unix socket.
  bool anonymous_allowed(const std::optional<security::Address>& address) const;
  /// Returns whether only processes of this machine can connect: a loopback address without a load balancer.
  bool loopback_only() const;
  /// Returns true for the Unix sockets of `posthouse publish` and of the dashboard. A person waits for the result
  /// there, so a refused message with QoS 0 ends the connection: MQTT has no other answer for it.
  bool reports_refusals() const { return bind.empty() && endpoint.is_local(); }
};

/// An overloaded worker refuses CONNECT as busy and drops QoS 0 messages, so that its other clients are served in time.
struct OverloadOptions {
  Duration lag_max = Duration::zero();           // of a worker's loop; zero: not measured
  uint64_t resident_max = 0;                     // of the process (docs/sizing.md); zero: not measured
  std::function<uint64_t()> resident_bytes;      // any thread; required with resident_max
  std::function<void()> release_memory = [] {};  // any thread; returns free memory to the system

  uint64_t short_above() const { return resident_max / 4 * 3; }
  uint64_t full_above() const { return resident_max / 8 * 7; }
};

/// Accepted signatures and claims of tokens that clients send as passwords.
struct TokenOptions {
  std::vector<security::JwtKey> keys;
  security::JwtClaimNames claims;
  std::string audience{}, issuer{};  // empty: any
  bool no_audience = false;          // a token with an audience is meant for another service (RFC 7519, 4.1.3)

  bool accepts(const std::vector<std::string>& audiences, const std::string& token_issuer) const {
    return (no_audience ? audiences.empty() : audience.empty() || std::ranges::count(audiences, audience) > 0) &&
           (issuer.empty() || issuer == token_issuer);
  }
};
using TokenOptionsPtr = std::shared_ptr<const TokenOptions>;

/// Authentication and access rules. Without a policy only `allow_anonymous` applies, and connected clients may do
/// everything.
struct SecurityOptions {
  security::PolicyPtr policy;  // at start; Broker::set_policy() later
  std::vector<AuthMethod> order;
  const port::Crypto* crypto = nullptr;  // must outlive the broker
  port::JobPool* jobs = nullptr;         // must end before the loops do
  std::string secret;                    // random, and the same at each start (login_guard.h); empty: a new one
  TokenOptionsPtr tokens;                // at start; Broker::set_tokens() later. Null: no token is accepted
  HttpCheckOptions http;
  HttpAuthorizerOptions authorizer;
  security::FlappingLimits flapping;
  /// On any worker's thread. `address`: the network that the client came from; empty: unknown.
  std::function<void(const std::string& client_id, const std::string& address)> on_flapping;
  /// On any worker's thread: a user of the policy has connected, or with a reason it has left. May be null.
  std::function<void(ByteView user, ByteView reason)> on_visit;
};

/// The options of a running broker can change (Broker::prepare()), except for the memory, secret, crypto, jobs, ledger
/// and bytes of mailboxes.
struct BrokerOptions : settings::BrokerLimits {
  BrokerOptions() { sys_interval = {}; }  // $SYS only with the interval of the configuration
  std::vector<ListenerOptions> listeners;
  session::ChannelLimits channel;
  session::SessionLimits session;
  size_t retained_bytes_max = limits::kRetainedBytesMax;
  size_t retained_messages_per_user_max = SIZE_MAX;
  size_t retained_bytes_per_user_max = SIZE_MAX;
  size_t mailbox_bytes_max = limits::kMailboxBytesMax;
  Duration batch_linger{};  // timeout of a small batch for acknowledgements of its entries (docs/durability.md)
  size_t output_max = limits::kMqttOutputMax;
  Duration stall_timeout = limits::kMqttStallTimeout;
  size_t delayed_bytes_max = limits::kDelayedBytesMax;
  size_t wills_bytes_max = 256UL * 1024 * 1024;  // of all workers, for online and offline clients
  /// Memory for wills, retained and delayed messages, filters and queues of offline sessions. One user may occupy as
  /// much as is free (core/session/budget.h).
  uint64_t memory_max = 1024UL * 1024 * 1024;
  std::string node_name = "posthouse";
  std::string version;
  SessionQuota::Limits sessions;                         // of all workers
  uint32_t session_expiry_max = session::kNeverExpires;  // seconds; CONNACK contains it if a client requests more
  SecurityOptions security;
  OverloadOptions overload;
  DropLedger* drops = nullptr;  // outlives the broker; null: drops count only in the metrics
  /// Called on any thread when the result of Broker::filters() may have changed.
  std::function<void()> on_filters;

  /// Returns the name under which quotas count a client: its user name wherever it connects, the name in its
  /// certificate, or one name for all anonymous clients of a `mountpoint` as it is configured, "%c" included.
  std::string quota_name(const session::Owner& owner, ByteView client_id) const;
};

/// Returns the sum of the counters of all workers. Any thread may call it.
session::Counters sum(const std::vector<const session::Counters*>& workers);

namespace errors {
inline constexpr ErrorCode busy{"broker.busy"};
inline constexpr ErrorCode bad_topic{"broker.bad_topic"};
inline constexpr ErrorCode state_newer{"broker.state_newer"};
inline constexpr ErrorCode state_damaged{"broker.state_damaged"};
}  // namespace errors

}  // namespace ph::broker
