#include "codec/link/statement.h"

#include "base/coding.h"
#include "base/frame_head.h"
#include "base/stored_records.h"

namespace ph::link {
namespace {

constexpr uint8_t kStatementType = 40;

void put_claim(std::string& out, const Statement& statement) {
  out.append(statement.origin.bytes());
  put_sized(out, statement.carrier);
  put_varint(out, statement.made);
}

}  // namespace

/// The same key signs handshakes of TLS 1.2, whose text begins with 32 bytes that the peer chooses and 32 random ones.
/// The spaces keep such a signature from fitting a statement, as in RFC 8446 4.4.3.
std::string signed_text(const Statement& statement) {
  std::string out(64, ' ');
  out.append("posthouse, statement of an origin").push_back('\0');
  put_claim(out, statement);
  return out;
}

std::string encode_statement(const Statement& statement) {
  std::string out;
  put_claim(out, statement);
  put_varint(out, statement.certificates.size());
  for (const std::string& certificate : statement.certificates) put_sized(out, certificate);
  put_sized(out, statement.signature);
  return out;
}

std::optional<Statement> decode_statement(ByteView body) {
  constexpr size_t kIdBytes = 16;
  const auto origin = NodeId::from_bytes(body.substr(0, kIdBytes));
  if (!origin || origin->is_zero() || body.size() > Statement::kBytesMax) return std::nullopt;
  Reader in(body.substr(kIdBytes));
  Statement out;
  out.origin = *origin;
  out.carrier = in.sized(Statement::kNameMax);
  out.made = in.varint();
  const uint64_t certificates = in.varint();
  if (certificates == 0 || certificates > Statement::kCertificatesMax) return std::nullopt;
  for (uint64_t i = 0; i < certificates; ++i) out.certificates.emplace_back(in.sized());
  out.signature = in.sized();
  if (!in.ok() || out.carrier.empty() || out.made > Statement::kMadeMax) return std::nullopt;
  return out;
}

std::string statement_frame(ByteView body) {
  std::string out(frame_head::kSize, '\0');
  frame_head::write(out.data(), stored::version("link_frame"), kStatementType, body);
  return out.append(body);
}

std::optional<ByteView> statement_in(ByteView frame) {
  if (frame.size() < frame_head::kSize || frame_head::type(frame) != kStatementType) return std::nullopt;
  return frame.substr(frame_head::kSize);
}

}  // namespace ph::link
