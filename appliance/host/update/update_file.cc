#include "host/update/update_file.h"

#include <bit>
#include <boost/json.hpp>

#include "base/base64.h"
#include "base/coding.h"
#include "codec/json/read.h"
#include "host/update/version.h"
#include "io/tls/crypto.h"

namespace ph::update {
namespace {

namespace json = boost::json;

constexpr std::string_view kMagic = "PHUPDATE";
constexpr size_t kSignatureAt = 16;

bool is_digest(std::string_view text) {
  return text.size() == 64 && text.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

uint64_t number_of(const json::object& object, std::string_view key) {
  const json::value* value = object.if_contains(key);
  return value && value->is_int64() && value->get_int64() > 0 ? static_cast<uint64_t>(value->get_int64()) : 0;
}

std::unexpected<Error> bad(std::string_view what) {
  return fail(file_errors::bad_manifest, std::string(what));
}

Result<Part> parse_part(const json::object& parts, std::string_view name) {
  const json::value* value = parts.if_contains(name);
  if (!value || !value->is_object()) return bad(name);
  const json::object& object = value->get_object();
  Part part;
  part.bytes = number_of(object, "bytes");
  const uint64_t chunk = number_of(object, "chunk_bytes");
  const json::value* chunks = object.if_contains("chunks");
  if (part.bytes == 0 || part.bytes > kPartMax || chunk == 0 || chunk > kChunkMax || !chunks || !chunks->is_array())
    return bad(name);
  part.chunk_bytes = static_cast<uint32_t>(chunk);
  for (const json::value& entry : chunks->get_array()) {
    if (!entry.is_string() || (!entry.get_string().empty() && !is_digest(entry.get_string()))) return bad(name);
    part.chunks.emplace_back(entry.get_string());
  }
  if (part.chunks.size() != (part.bytes + chunk - 1) / chunk) return bad(name);
  if (!object.contains("blocks")) return part;
  const std::string index = security::base64_decode(text_field(object, "blocks")).value_or("");
  if (index.size() != part.payload_bytes() / kBlockBytes * sizeof(BlockSum)) return bad(name);
  for (size_t at = 0; at < index.size(); at += sizeof(BlockSum))
    part.blocks.push_back(std::byteswap(load_fixed<BlockSum>(index.data() + at)));
  return part;
}

Result<Manifest> parse_manifest(ByteView bytes) {
  const json::value value = parse_json(bytes);
  if (!value.is_object()) return bad("no JSON object");
  const json::object& object = value.get_object();
  if (text_field(object, "product") != "posthouse") return bad("product");
  Manifest manifest;
  manifest.version = text_field(object, "version");
  manifest.architecture = text_field(object, "architecture");
  manifest.root_hash = text_field(object, "root_hash");
  manifest.readable_from = text_field(object, "readable_from");
  if (!is_version(manifest.version) || !is_version(manifest.readable_from)) return bad("version");
  if (!is_digest(manifest.root_hash)) return bad("root_hash");
  const json::value* parts = object.if_contains("parts");
  if (!parts || !parts->is_object()) return bad("parts");
  PH_ASSIGN(manifest.root, parse_part(parts->get_object(), "root"));
  PH_ASSIGN(manifest.verity, parse_part(parts->get_object(), "verity"));
  PH_ASSIGN(manifest.uki, parse_part(parts->get_object(), "uki"));
  return manifest;
}

}  // namespace

uint32_t Part::bytes_of(size_t chunk) const {
  return static_cast<uint32_t>(std::min<uint64_t>(chunk_bytes, bytes - chunk * uint64_t{chunk_bytes}));
}

uint64_t Part::payload_bytes() const {
  uint64_t sum = 0;
  for (size_t i = 0; i < chunks.size(); ++i)
    if (!chunks[i].empty()) sum += bytes_of(i);
  return sum;
}

uint64_t Manifest::payload_bytes() const {
  return root.payload_bytes() + verity.payload_bytes() + uki.payload_bytes();
}

std::string Manifest::root_uuid() const {
  return uuid_of(std::string_view(root_hash).substr(0, 32));
}

std::string Manifest::verity_uuid() const {
  return uuid_of(std::string_view(root_hash).substr(32));
}

std::string uuid_of(std::string_view half) {
  std::string out(half);
  for (size_t at : {20UL, 16UL, 12UL, 8UL}) out.insert(std::min(at, out.size()), "-");
  return out;
}

std::string sha256(ByteView bytes) {
  static const io::MbedCrypto crypto;
  return to_hex(crypto.digest(port::Hash::sha256, bytes));
}

Result<> read_exactly(const ReadBytes& read, std::span<char> into) {
  while (!into.empty()) {
    PH_ASSIGN(const size_t count, read(into));
    if (count == 0) return fail(file_errors::truncated, "the update ends early");
    into = into.subspan(count);
  }
  return {};
}

Result<UpdateHeader> read_header(const ReadBytes& read) {
  UpdateHeader header;
  header.bytes.resize(kHeaderBytes);
  auto got = read_exactly(read, header.bytes);
  if (!got && got.error().code != file_errors::truncated) return std::unexpected(got.error());
  if (!got || !header.bytes.starts_with(kMagic)) return fail(file_errors::not_an_update, "not an update file");
  const ByteView start = header.bytes;
  if (const uint32_t format = load_fixed<uint32_t>(start.data() + 8); format != kFormat)
    return fail(file_errors::newer_format,
                "format " + std::to_string(format) + "; this version reads format " + std::to_string(kFormat));
  const uint32_t length = load_fixed<uint32_t>(start.data() + 12);
  if (length == 0 || length > kManifestMax) return bad("length");
  header.bytes.resize(kHeaderBytes + length);
  PH_TRY(read_exactly(read, std::span(header.bytes).subspan(kHeaderBytes)));
  PH_ASSIGN(header.manifest, parse_manifest(ByteView(header.bytes).substr(kHeaderBytes)));
  return header;
}

Result<> verify_signature(const UpdateHeader& header, const std::vector<std::string>& keys) {
  const io::MbedCrypto crypto;
  const ByteView bytes = header.bytes;
  std::string message(bytes.substr(0, kSignatureAt));
  message += bytes.substr(kHeaderBytes);
  const ByteView signature = bytes.substr(kSignatureAt, kHeaderBytes - kSignatureAt);
  for (const std::string& key : keys)
    if (crypto.verify_ecdsa(port::Hash::sha256, key, message, signature)) return {};
  return fail(file_errors::bad_signature,
              "none of the " + std::to_string(keys.size()) + " update keys of this system signed the update");
}

}  // namespace ph::update
