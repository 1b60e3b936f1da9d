// Bans of clients, by identity and with an end. A BanList is part of a Policy, and is checked at CONNECT.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/shared_map.h"
#include "base/time.h"
#include "core/security/acl.h"

namespace ph::security {

inline constexpr size_t kBansMax = 100'000;
inline constexpr size_t kBanPatternsMax = 1'000;  // networks and patterns each, which are looked through one by one

/// Property that a ban applies to; the names are those of EMQX. Patterns are masks in which * matches any characters.
enum class BanBy : uint8_t { client_id, username, address, network, client_id_pattern, username_pattern };
inline constexpr size_t kBanKinds = 6;
/// "clientid", "username", "peerhost", "peerhost_net", "clientid_mask", "username_mask".
std::string_view name(BanBy by);
std::optional<BanBy> ban_by(std::string_view name);

struct Ban {
  BanBy by = BanBy::client_id;
  std::string who;
  std::string reason;
  std::string author;  // "cli", "flapping"
  WallTime at{};
  std::optional<WallTime> until;  // nullopt: for ever
  // Set: holds only for clients from this network. The broker bans client ids that flap, and a client that flaps with
  // the id of another one must not ban that other client.
  std::optional<Network> from;
  bool operator==(const Ban&) const = default;
};

/// Returns the error if the ban is invalid, otherwise an empty string. Normalizes addresses.
std::string check_ban(Ban& ban);

class BanList {
 public:
  BanList() = default;
  explicit BanList(const std::vector<Ban>& bans);

  /// Returns the ban that applies to this client now, or null. `claimed_username` is from CONNECT and not verified.
  const Ban* find(const Identity& who, std::optional<ByteView> claimed_username, WallTime now) const;
  std::vector<Ban> all() const;
  /// Replaces the ban of this kind and name; null removes it.
  void set(BanBy by, const std::string& who, const Ban* ban);

 private:
  struct Entry {
    Ban ban;
    std::optional<Network> network;  // of BanBy::network
  };

  SharedMap<std::pair<BanBy, std::string>, Entry> bans_;
};

}  // namespace ph::security
