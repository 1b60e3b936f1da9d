// The body of a STATEMENT from any peer: a valid one is within its limits, and survives encoding.
#include <cstdint>
#include <cstdlib>

#include "codec/link/statement.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  namespace link = ph::link;
  const ph::ByteView body(reinterpret_cast<const char*>(data), size);
  if (link::statement_in(link::statement_frame(body)) != body) std::abort();
  const auto statement = link::decode_statement(body);
  if (!statement) return 0;
  if (statement->certificates.empty() || statement->certificates.size() > link::Statement::kCertificatesMax)
    std::abort();
  if (link::decode_statement(link::encode_statement(*statement)) != statement) std::abort();
  return 0;
}
