#include "io/own_certificate.h"

#include <filesystem>

#include "io/clock.h"
#include "io/text_file.h"
#include "io/tls/pki.h"

namespace ph::io {
namespace {

Result<OwnCertificate> make_certificate_in(const std::string& name, const std::string& directory) {
  const WallTime now = wall_now();
  PH_ASSIGN(const PkiIssued authority, pki_init(directory));
  PH_ASSIGN(const PkiIssued own, pki_issue(directory, {name, {"localhost", name + ".local"}, {"127.0.0.1", "::1"}},
                                           {now - kClockTolerance, now + kCaValidity}));
  OwnCertificate out;
  PH_ASSIGN(out.authority, read_bytes(authority.certificate_file));
  PH_ASSIGN(out.certificate, read_bytes(own.certificate_file));
  PH_ASSIGN(out.key, read_bytes(own.key_file));
  return out;
}

}  // namespace

Result<OwnCertificate> make_own_certificate(const std::string& name, const std::string& scratch) {
  std::error_code failed;
  std::filesystem::remove_all(scratch, failed);  // after a crash; pki_init() reports what remains
  Result<OwnCertificate> out = make_certificate_in(name, scratch);
  std::filesystem::remove_all(scratch, failed);
  if (out && failed) return fail_errno(pki_errors::failed, scratch, failed.value());
  return out;
}

}  // namespace ph::io
