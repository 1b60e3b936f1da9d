#include "core/security/ban.h"

#include <array>
#include <utility>

#include "base/mask.h"

namespace ph::security {
namespace {

constexpr std::array<std::string_view, kBanKinds> kNames = {"clientid",     "username",      "peerhost",
                                                            "peerhost_net", "clientid_mask", "username_mask"};
constexpr size_t kWhoMax = 65'535;

}  // namespace

std::string_view name(BanBy by) {
  return kNames[static_cast<size_t>(by)];
}

std::optional<BanBy> ban_by(std::string_view name) {
  if (name == "address") return BanBy::address;  // the command line prints these two names
  if (name == "network") return BanBy::network;
  for (size_t i = 0; i < kNames.size(); ++i)
    if (kNames[i] == name) return static_cast<BanBy>(i);
  return std::nullopt;
}

std::string check_ban(Ban& ban) {
  if (ban.who.empty()) return "must not be empty";
  if (ban.who.size() > kWhoMax) return "the name is too long";
  if (ban.by == BanBy::address) {
    const auto address = parse_address(ban.who);
    if (!address) return "no IP address";
    ban.who = address->to_string();
  }
  if (ban.by == BanBy::network && !parse_network(ban.who)) return "no network, as in 10.0.0.0/8";
  return {};
}

BanList::BanList(const std::vector<Ban>& bans) {
  for (const Ban& ban : bans) set(ban.by, ban.who, &ban);
}

void BanList::set(BanBy by, const std::string& who, const Ban* ban) {
  if (!ban) return bans_.erase({by, who});
  bans_.set({by, who}, {*ban, by == BanBy::network ? parse_network(who) : std::nullopt});
}

std::vector<Ban> BanList::all() const {
  std::vector<Ban> out;
  bans_.visit_from({}, [&](const auto&, const Entry& entry) { return out.push_back(entry.ban), true; });
  return out;
}

const Ban* BanList::find(const Identity& who, std::optional<ByteView> claimed_username, WallTime now) const {
  if (bans_.empty()) return nullptr;
  const Ban* found = nullptr;
  const auto consider = [&](const Ban& ban) {
    const bool elsewhere = ban.from && !(who.address && ban.from->contains(*who.address));
    if (!found && !elsewhere && (!ban.until || now < *ban.until)) found = &ban;
  };
  const auto by_name = [&](BanBy by, ByteView name) {
    if (const Entry* const entry = bans_.find(std::pair(by, std::string(name)))) consider(entry->ban);
  };
  const auto by_pattern = [&](BanBy by, ByteView name) {
    bans_.visit_from({by, {}}, [&](const auto& key, const Entry& entry) {
      if (found || key.first != by) return false;
      if (by == BanBy::network ? entry.network && entry.network->contains(*who.address)
                               : mask_matches(key.second, name))
        consider(entry.ban);
      return true;
    });
  };
  by_name(BanBy::client_id, who.client_id);
  by_pattern(BanBy::client_id_pattern, who.client_id);
  for (const auto& username :
       {who.username ? std::optional<ByteView>(*who.username) : std::nullopt, claimed_username}) {
    if (!username) continue;
    by_name(BanBy::username, *username);
    by_pattern(BanBy::username_pattern, *username);
  }
  if (!who.address) return found;
  by_name(BanBy::address, who.address->to_string());
  by_pattern(BanBy::network, {});
  return found;
}

}  // namespace ph::security
