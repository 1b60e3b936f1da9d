// The bodies of ASK and ANSWER (docs/requests.md), in the encoding of codec/peer/fields.h. Times are Unix milliseconds,
// and digests are SHA-256 in hexadecimal.
//
//   kind         request             answer
//   certificate  CertificateRequest  CertificateAnswer; TimeProof if the request has a nonce
//   standing     StandingRequest     Standing
//   progress     Progress            Orders
//   document     PieceRequest        bytes of a template, of authorities or of the revocations; none at their end
//   update       PieceRequest        bytes of an update file; none at its end
//   witness      a fingerprint       nothing. A relay has seen a certificate with this key and the origin's name
//   receipts     ReceiptList         ReceiptList (receipts.h)
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "codec/link/request.h"
#include "codec/peer/fields.h"

namespace ph::fleet {

inline constexpr size_t kFingerprintBytes = 16;
inline constexpr size_t kRevocationsMax = 100'000;
inline constexpr size_t kDocumentPiece = 4UL * 1024;  // small, because it shares the link with ACK
inline constexpr size_t kUpdatePiece = link::Answer::kBodyMax;

inline bool is_digest(std::string_view text) {
  return text.size() == 64 && text.find_first_not_of("0123456789abcdef") == text.npos;
}

struct CertificateRequest {
  std::string public_key;
  std::string signature;   // of certificate_claim(), with this key
  std::string invitation;  // id; empty: the gateway has no token
  std::string proof;       // HMAC of certificate_claim(), keyed with the token
  std::string held;        // the gateway's present certificate, DER; empty: it has sent none
  /// Asks only for the time. It is no kind of its own, because receivers take no other without a certificate.
  std::string nonce;
  PH_FIELDS(public_key, signature, invitation, proof, peer::kMayEnd, held, nonce)
};

struct TimeProof {
  uint64_t time = 0;
  std::string issuer;     // its certificate, DER
  std::string signature;  // of time_claim(), with the issuer's key
  std::string proof;      // HMAC of time_claim(), keyed with the token; empty if the invitation is unknown
  PH_FIELDS(time, issuer, signature, proof)
};

inline std::string time_claim(const std::string& nonce, uint64_t time) {
  return "posthouse time\n" + std::to_string(time) + "\n" + nonce;
}

/// Returns the bytes that bind a key to a name.
inline std::string certificate_claim(const std::string& name, const std::string& public_key) {
  return "posthouse certificate\n" + name + "\n" + public_key;
}

inline std::string new_key_claim(const std::string& public_key) {
  return "posthouse new key\n" + public_key;
}

struct CertificateAnswer {
  std::string certificate;  // PEM; empty: the key is revoked, but the token admits a new one
  std::string new_key;      // in that case the HMAC of new_key_claim(), keyed with the token
  PH_FIELDS(certificate, new_key)
};

struct StandingRequest {
  uint64_t certificate_end = 0;  // 0: the node is not enrolled
  bool current = false;          // only a manager with a quorum may answer
  uint64_t clock = 0;            // of the node; 0: not sent
  std::string invitation;        // id of fleet.token, until the first answer without a renewal
  PH_FIELDS(certificate_end, current, peer::kMayEnd, clock, invitation)
};

struct Standing {
  bool renew = false;
  uint64_t valid_ms = 0;    // until the renewal is due; 0: there is none
  std::string revocations;  // digest of the document with all revoked fingerprints
  uint64_t clock = 0;       // of the manager; 0: not sent
  uint32_t run = 0;         // only for relays. It changes when the manager may have lost rows
  PH_FIELDS(renew, valid_ms, revocations, peer::kMayEnd, clock, run)
};

/// The state of one plan on one gateway.
enum class Phase : uint8_t {
  pending,   // the gateway does not have the plan
  loading,   // it checks the plan, or downloads
  waiting,   // for its window, or for the manager
  ready,     // only in requests: it asks for the permission to apply
  applying,  // it changes its configuration, or restarts
  soaking,
  done,
  // These two return their place:
  edited,  // an operator has changed the configuration since the last plan
  absent,  // silent before `applying`
  // Failures:
  refused,
  reverted,
  rolled_back,
  alarmed,
  lost,  // silent after `applying`
};
inline constexpr std::array<std::string_view, 14> kPhaseNames = {
    "pending", "loading", "waiting", "ready",    "applying",    "soaking", "done",
    "edited",  "absent",  "refused", "reverted", "rolled_back", "alarmed", "lost"};

inline std::string_view name_of(Phase phase) {
  return phase <= Phase::lost ? kPhaseNames[static_cast<size_t>(phase)] : "unknown";
}
inline bool is_failure(Phase phase) {
  return phase >= Phase::refused;
}
inline bool is_under_way(Phase phase) {
  return phase > Phase::pending && phase < Phase::done;
}

/// The parts of a gateway's state that plans set. The numbers are checksums (desired.h); 0 and empty mean unknown.
struct Holdings {
  uint32_t configuration = 0;
  uint32_t keys = 0;
  uint32_t issuers = 0;
  uint32_t authorities = 0;
  std::string version;
  bool edited = false;   // the configuration was changed since its plan
  bool passive = false;  // fleet.allow permits no plans
  bool is_new = false;   // no plan with a configuration has passed on it yet
  PH_FIELDS(configuration, keys, issuers, authorities, version, edited, passive, peer::kMayEnd, is_new)
  bool operator==(const Holdings&) const = default;
};

struct Progress {
  static constexpr size_t kDetailMax = 400;

  uint64_t serial = 0;
  Phase phase = Phase::pending;
  std::string detail;      // for operators
  bool unchanged = false;  // with `done`: the gateway had the content of the plan before
  std::string holdings{};  // Holdings; empty: not sent
  uint32_t attempt = 0;    // Orders::attempt of its plan; 0: the agent cannot repeat a plan
  PH_FIELDS(serial, phase, detail, peer::kMayEnd, unchanged, holdings, peer::kMayEnd, attempt)
};

struct Orders {
  uint64_t serial = 0;
  bool proceed = false;  // the gateway may load, or apply if it is `ready`
  std::string plan;      // a SignedPlan; empty unless it is released, and the request had another serial
  bool action = false;   // an action waits for the gateway (action.h)
  uint8_t outdated = 0;  // parts of `plan` that later plans replace (desired.h)
  uint32_t attempt = 0;  // from 1. A gateway takes a failed plan again if this number is higher
  PH_FIELDS(serial, proceed, plan, peer::kMayEnd, action, outdated, peer::kMayEnd, attempt)
};

struct PieceRequest {
  std::string digest;
  uint64_t offset = 0;
  bool damaged = false;  // earlier pieces were wrong, so relays drop their copy
  uint64_t bytes = 0;    // of a piece of a small update. 0: the file is read in order
  PH_FIELDS(digest, offset, damaged, peer::kMayEnd, bytes)

  uint64_t update_bytes() const { return bytes == 0 || bytes > kUpdatePiece ? kUpdatePiece : bytes; }
};

/// The body with which the fleet agent passes a request to the node of its machine.
struct AgentRequest {
  link::Ask::Kind kind = link::Ask::Kind::progress;
  std::string body;
  bool alone = false;  // over a new connection
  PH_FIELDS(kind, body, alone)
};

}  // namespace ph::fleet
