// The rows of a fleet in the regular tables. Each is a version byte, then a struct in the encoding of
// codec/peer/fields.h. Times are Unix milliseconds.
//
//   x/f/i/<id>            Invitation
//   x/f/e/<name>          Enrolment
//   x/f/r/<fingerprint>   the name of the gateway whose key is revoked, as plain text
//   x/f/u/<name>          UnknownRow
//   x/f/k/<name>          ClockRow; only for an enrolled gateway with a wrong clock
//   x/f/g/<group>         Rollout
//   x/f/d/<group>         Documents
//   x/f/p/<name>          PlanRow; it counts only if the rollout of its group has the same serial
//   x/f/o/<group>/<name>  Place; likewise
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/fleet/plan.h"
#include "store/table/table_store.h"

namespace ph::fleet {

extern const uint8_t kRowVersion;

extern const char* const kInvitationPrefix;
extern const char* const kEnrolmentPrefix;
extern const char* const kRevokedPrefix;
extern const char* const kUnknownPrefix;
extern const char* const kClockPrefix;
extern const char* const kRolloutPrefix;
extern const char* const kDocumentsPrefix;
extern const char* const kPlanPrefix;

std::string place_key(const std::string& group, const std::string& name);

struct Invitation {
  std::string token;
  std::string names;  // mask
  uint32_t uses = 1;
  uint32_t used = 0;
  uint64_t until = 0;
  bool replace = false;  // admits another key for an enrolled name
  PH_FIELDS(token, names, uses, used, until, replace)
};

struct Enrolment {
  std::string key;  // fingerprint
  std::string invitation;
  uint64_t enrolled = 0;
  std::string certificate;  // the last one, PEM; empty from an adoption until the renewal
  std::string issuer;       // digest of its certificate
  uint64_t issued = 0;
  uint64_t until = 0;
  PH_FIELDS(key, invitation, enrolled, certificate, issuer, issued, until)
};

/// The beginning of an Enrolment, for searches.
struct EnrolledKey {
  std::string key;
  PH_FIELDS(key)
};

struct UnknownKey {
  std::string key;  // fingerprint; empty: no receiver has reported it yet
  uint64_t seen = 0;
  uint64_t until = 0;  // 0: until an operator decides
  PH_FIELDS(key, seen, until)
};

struct UnknownRow {
  std::vector<UnknownKey> keys;
  PH_FIELDS(keys)
};

struct ClockRow {
  uint64_t seconds = 0;
  bool late = false;
  PH_FIELDS(seconds, late)
};

struct Documents {
  std::vector<Document> all;
  PH_FIELDS(all)
};

struct PlanRow {
  std::string group;
  uint64_t serial = 0;
  std::string plan;
  PH_FIELDS(group, serial, plan)
};

template <class Record>
std::string encode_row(const Record& record) {
  return static_cast<char>(kRowVersion) + peer::pack(record);
}

void report_unreadable_row();

/// Returns nullopt for a row that is missing, damaged or of a newer version.
template <class Record>
std::optional<Record> decode_row(const table::Row* row) {
  if (!row) return std::nullopt;
  auto out = row->value.starts_with(static_cast<char>(kRowVersion))
                 ? peer::unpack<Record>(ByteView(row->value).substr(1))
                 : std::nullopt;
  if constexpr (std::is_same_v<Record, Rollout>)
    if (out && out->wave >= out->waves.size()) out.reset();
  if (!out) report_unreadable_row();
  return out;
}

/// Calls visit(rest of the key, record) for each readable row with the prefix.
template <class Record>
void for_each_row(const table::TableStore& tables, ByteView prefix, const auto& visit) {
  for (const auto& [key, row] : tables.scan(prefix))
    if (auto record = decode_row<Record>(&row)) visit(key.substr(prefix.size()), *record);
}

inline size_t count_rows(const table::TableStore& tables, ByteView prefix) {
  return static_cast<size_t>(std::ranges::distance(tables.scan(prefix)));
}

/// Returns the place of a gateway in a rollout; its phase is `pending` if it has none.
inline Place place_of(const table::TableStore& tables, const PlanRow& plan, const std::string& name) {
  auto place = decode_row<Place>(tables.find(place_key(plan.group, name)));
  return place && place->serial == plan.serial ? std::move(*place) : Place{};
}

}  // namespace ph::fleet
