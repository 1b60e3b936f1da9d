// Plan: the signed desired state of one gateway (docs/rollouts.md). Bundle: the plans of groups on their way from the
// operator to a manager. Both have the encoding of codec/peer/fields.h. Pure.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/fleet/rollout.h"

namespace ph::fleet {

inline constexpr ErrorCode kBadPlan{"fleet.bad_plan"};

inline constexpr size_t kPlanMax = 16UL * 1024;       // with its signature
inline constexpr size_t kTemplateMax = 256UL * 1024;  // also of the authorities
inline constexpr size_t kPlanUpdatesMax = 8;
inline constexpr size_t kPlanFilesMax = 16;
inline constexpr size_t kSharedFilesMax = 256UL * 1024;  // bytes of the files that all gateways of a group get
inline constexpr size_t kBundleMax = 32UL * 1024 * 1024;
inline constexpr uint64_t kPlanTimeMaxMs = 30ULL * 24 * 3600 * 1000;

struct PlanValue {
  std::string column;
  std::string text;
  PH_FIELDS(column, text)
};

struct PlanUpdate {
  std::string digest;  // of the file's header, which has the digests of all chunks
  std::string version;
  std::string architecture;
  std::string readable_from;
  PH_FIELDS(digest, version, architecture, readable_from)
};

/// Replacements for fleet.keys, fleet.issuers and the content of tls.ca. An empty member changes nothing.
struct PlanTrust {
  std::vector<std::string> keys;
  std::vector<std::string> issuers;
  std::string authorities;  // digest
  PH_FIELDS(keys, issuers, authorities)

  bool empty() const { return keys.empty() && issuers.empty() && authorities.empty(); }
};

/// A file that the template names (docs/rollouts.md).
struct PlanFile {
  std::string name;    // below the operator's directory `files`
  std::string digest;  // of the bytes as they travel
  bool secret = false;
  std::string bytes;  // empty: they are a document of the group
  PH_FIELDS(name, digest, secret, bytes)
};

/// The keys of a plan's secret files, encrypted for one recipient.
struct PlanSeal {
  std::string recipient;  // fingerprint of its public key
  std::string box;
  PH_FIELDS(recipient, box)
};

struct Plan {
  /// A plan with a member that older gateways must not ignore needs a higher number.
  static constexpr uint32_t kFormat = 1, kFormatWithFiles = 2;

  uint32_t format = kFormat;
  std::string name;
  uint64_t serial = 0;        // the time of signing
  std::string configuration;  // digest of the template; empty: the configuration stays
  std::vector<PlanValue> values;
  std::vector<PlanUpdate> updates;
  PlanTrust trust;
  bool overwrite = false;   // replaces a configuration that was edited on the gateway
  uint64_t confirm_ms = 0;  // for reaching a manager with a new configuration; a new version has three times as long
  uint64_t soak_ms = 0;
  bool finalize = false;     // raises the data level after the soak time
  bool move_queued = false;  // the waiting events of removed targets go to the targets that replace them
  bool rollback = false;     // it has the last good configuration, which stays even if a target is down
  bool clients_may_leave = false;
  std::vector<PlanFile> files;
  PlanSeal for_gateway;                // empty: no secrets, or the operator had no key of the gateway
  std::vector<PlanSeal> for_managers;  // one for each issuer, if the operator permits it
  PH_FIELDS(format, name, serial, configuration, values, updates, trust, overwrite, confirm_ms, soak_ms, peer::kMayEnd,
            finalize, move_queued, rollback, peer::kMayEnd, clients_may_leave, files, for_gateway, for_managers)

  bool has_secrets() const;
  /// Returns false if the gateway with this fingerprint cannot get at the secrets, not even through a manager.
  bool is_readable_with(ByteView key) const;
  /// Returns the digests of the documents that its configuration needs.
  std::vector<std::string> configuration_documents() const;
  /// Returns the text under whose digest a gateway asks a manager for the keys of the secrets.
  std::string secrets_request() const { return "secrets of plan " + std::to_string(serial); }
};

struct SignedPlan {
  std::string plan;
  std::string signature;  // of claim()
  PH_FIELDS(plan, signature)

  std::string claim() const { return "posthouse plan\n" + plan; }
};

/// Returns true if a trusted key has made the signature.
using Verify = std::function<bool(ByteView bytes, ByteView signature)>;

/// Returns the plan in a SignedPlan, whose signature is not checked.
Result<Plan> read_plan(ByteView bytes);
/// Returns the plan if the gateway `name` may take it. `highest`: the serial of the newest plan that it has taken.
Result<Plan> accept_plan(ByteView bytes, const Verify& verify, std::string_view name, uint64_t highest);

struct Document {
  std::string digest;
  std::string bytes;
  PH_FIELDS(digest, bytes)
};

/// A setting of a template that releases before `since` refuse.
struct NeededRelease {
  std::string setting;
  std::string since;
  PH_FIELDS(setting, since)
};

/// The bytes that a gateway downloads for an update. They inform the operator, and are not signed.
struct Download {
  std::string digest;  // of the update
  std::string from;    // the running version; empty: the whole update
  uint64_t bytes = 0;
  PH_FIELDS(digest, from, bytes)
};

struct GroupBundle {
  std::string group;
  uint64_t serial = 0;
  WaveRules rules;
  std::vector<Document> documents;
  std::vector<std::string> plans;  // each a SignedPlan
  std::vector<NeededRelease> needs;
  std::string content{};  // digest of the signer, the rules and the plans without their serial; empty: unknown
  std::vector<Download> downloads{};
  PH_FIELDS(group, serial, rules, documents, plans, peer::kMayEnd, needs, peer::kMayEnd, content, peer::kMayEnd,
            downloads)
};

/// The plans that the operator's directory had a record of at the signing. It finds accidents, and is not signed.
struct Base {
  bool recorded = false;  // false: the directory had no record, or an older release has signed
  uint64_t since = 0;     // the record lacks the plans from before this time
  std::vector<uint64_t> serials;
  PH_FIELDS(recorded, since, serials)

  /// Returns true if the plan with this serial was signed elsewhere, and its changes may be missing.
  bool lacks(uint64_t serial) const;
};

struct Bundle {
  std::vector<GroupBundle> groups;
  Base base;
  bool dry_run = false;  // the directory has no record of these plans, so they are only for a preview
  PH_FIELDS(groups, peer::kMayEnd, base, peer::kMayEnd, dry_run)
};

/// Returns a bundle that has valid names, rules and plans, and at most one plan for each gateway.
Result<Bundle> read_bundle(ByteView bytes);

}  // namespace ph::fleet
