// MemberHost: the connections, keys and files of a node in a fleet. It makes no decisions; daemon/fleet_member.h
// implements it. Event plane's loop. Each `done` runs once, and never inside the call.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/result.h"
#include "core/fleet/messages.h"
#include "core/settings/settings.h"

namespace ph::fleet {

/// The connection of a request (core/fleet/docs/requests.md).
enum class Way : uint8_t {
  link,
  alone,      // a new one with the node's certificate
  anonymous,  // a new one without it
  undated,    // likewise, and the dates of the receiver's certificate are not checked
};

class MemberHost {
 public:
  template <class T = void>
  using Done = std::function<void(const Result<T>&)>;
  /// The end of the gateway's certificate; nullopt before its enrolment.
  using End = std::optional<WallTime>;

  virtual ~MemberHost() = default;

  virtual const settings::Settings& in_use() const = 0;
  /// Sends a request to the manager.
  virtual void ask(link::Ask ask, Way way, link::OnAnswer done) = 0;
  /// Returns true if any port accepts the certificates of enrolled gateways.
  virtual bool trusts_issuer() const = 0;

  /// Returns a file of the fleet's directory; nullopt if it is missing.
  virtual Result<std::optional<std::string>> read(const std::string& name, size_t bytes_max) const = 0;
  /// Replaces such a file durably, in the order of the calls.
  virtual void write(const std::string& name, std::string bytes, Done<> done) = 0;

  virtual End certificate_end() const = 0;
  /// Returns the id of fleet.token; empty without one.
  virtual std::string invitation() const = 0;
  /// Makes a packed CertificateRequest.
  virtual void make_request(Done<std::string> done) = 0;
  /// Checks a packed CertificateAnswer, and uses its certificate or makes a new key.
  virtual void install(std::string answer, Done<End> done) = 0;

  /// As io::FleetTrust::date_refusals.
  virtual uint64_t date_refusals() const = 0;
  /// Succeeds if the proof is from an issuer of this node or, before the enrolment, has the HMAC of its token.
  virtual void verify(TimeProof proof, std::string nonce, Done<> done) = 0;
  /// As io::FleetTrust::set_time().
  virtual void use_time(std::optional<WallTime> now) = 0;

  /// Returns [fleet]. After a takeover, its upstream is the one to the present manager.
  virtual const settings::Fleet& options() const { return in_use().fleet; }
  link::Ask own(link::Ask::Kind kind, std::string body) const {
    return {.kind = kind, .origin = in_use().node.name, .body = std::move(body)};
  }
};

}  // namespace ph::fleet
