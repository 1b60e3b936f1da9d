#include "io/tls/device_certificates.h"

#include <mbedtls/platform_util.h>

#include <array>

#include "io/tls/fleet_keys.h"
#include "io/tls/pki_request.h"

namespace ph::io {

struct DeviceAuthority::State {
  mbed::Generator generator;
  Authority files;
  std::string name;
  WallTime until;
};

DeviceAuthority::DeviceAuthority() : state_(std::make_unique<State>()) {}
DeviceAuthority::~DeviceAuthority() = default;

Result<std::unique_ptr<DeviceAuthority>> DeviceAuthority::open(const std::string& directory) {
  std::unique_ptr<DeviceAuthority> out(new DeviceAuthority);
  State& state = *out->state_;
  PH_TRY(state.files.read(directory, state.generator));
  std::array<char, 512> name{};
  if (const int size = mbedtls_x509_dn_gets(name.data(), name.size(), &state.files.certificate->subject); size < 0)
    return fail(pki_errors::bad_ca, directory + "/ca.crt: " + mbed::reason(size));
  state.name = name.data();
  PH_ASSIGN(const std::string pem, to_pem(state.files.certificate.get()));
  PH_ASSIGN(const CertificateFacts facts, certificate_facts(pem));
  state.until = facts.until;
  return out;
}

Result<DeviceAuthority::Issued> DeviceAuthority::issue(const std::string& common_name, WallTime now) {
  mbed::Key key;
  PH_TRY(make_key(key.get(), state_->generator));
  Subject subject{.subject = "O=posthouse,OU=client,CN=" + common_name, .issuer = state_->name, .serves = false};
  Issued out;
  PH_ASSIGN(out.certificate, sign_certificate(std::move(subject), {now - kClockTolerance, state_->until}, key,
                                              state_->files.key, state_->generator));
  std::array<unsigned char, 1024> pem{};
  if (const int code = mbedtls_pk_write_key_pem(key.get(), pem.data(), pem.size())) return pki_failed("key", code);
  out.key = reinterpret_cast<const char*>(pem.data());
  mbedtls_platform_zeroize(pem.data(), pem.size());
  return out;
}

}  // namespace ph::io
