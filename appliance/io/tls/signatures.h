// TlsSignatures: port::Signatures with the key, the authorities and the revocations of a TLS context.
#pragma once

#include <memory>
#include <utility>

#include "port/signatures.h"

namespace ph::io {

namespace tls_errors {
inline constexpr ErrorCode bad_signature{"tls.bad_signature"};  // or the certificate behind it is refused
}  // namespace tls_errors

class TlsSignatures final : public port::Signatures {
 public:
  explicit TlsSignatures(std::shared_ptr<const port::TlsContext> context) : context_(std::move(context)) {}

  Own own() const override;
  Result<std::string> sign(ByteView text) const override;
  Result<Signer> verify(std::span<const std::string> certificates, ByteView text, ByteView signature) const override;
  Standing standing(ByteView path) const override;

 private:
  const std::shared_ptr<const port::TlsContext> context_;
};

}  // namespace ph::io
