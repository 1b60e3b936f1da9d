#include "host/archive/archive.h"

#include <map>

#include "codec/json/read.h"
#include "codec/tar/tar.h"
#include "io/clock.h"
#include "io/tls/crypto.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr size_t kArchiveEntriesMax = 65'536;
constexpr uint64_t kManifestMax = 16UL << 20;

std::string sha256(std::string_view bytes) {
  return to_hex(io::MbedCrypto().digest(port::Hash::sha256, bytes));
}

std::unexpected<Error> damaged(std::string why) {
  return fail(archive_errors::damaged, std::move(why));
}

/// Reads exactly `size` bytes.
Result<std::string> read_bytes(BodyReader& from, uint64_t size) {
  std::string out;
  while (out.size() < size) {
    const size_t at = out.size();
    out.resize(std::min<uint64_t>(size, at + (1 << 20)));
    PH_ASSIGN(const size_t n, from.read(std::span(out).subspan(at)));
    if (n == 0) return damaged("it is not complete");
    out.resize(at + n);
  }
  return out;
}

/// Reads to the end, so that the process that writes the archive does not fail.
Result<> skip_rest(BodyReader& from) {
  std::string piece(1 << 16, '\0');
  for (;;) {
    PH_ASSIGN(const size_t n, from.read(piece));
    if (n == 0) return {};
  }
}

Result<json::object> check_manifest(std::string_view kind, const std::string& text,
                                    const std::map<std::string, std::string>& sums) {
  json::value parsed = parse_json(text);
  if (!parsed.is_object()) return damaged("the manifest is not JSON");
  json::object& manifest = parsed.get_object();
  if (text_field(manifest, "kind") != kind)
    return fail(archive_errors::foreign, "this is not a " + std::string(kind) + " of posthouse");
  if (number_field(manifest, "schema") != kArchiveVersion)
    return fail(archive_errors::foreign, "version " + text_field(manifest, "version") +
                                             " of posthouse has made it; this version is older and cannot read it");
  const json::value* entries = manifest.if_contains("entries");
  if (!entries || !entries->is_array() || entries->get_array().size() != sums.size())
    return damaged("the manifest does not fit the entries");
  for (const json::value& entry : entries->get_array()) {
    const std::string name = entry.is_object() ? text_field(entry.get_object(), "name") : "";
    const auto sum = sums.find(name);
    if (sum == sums.end() || sum->second != text_field(entry.get_object(), "sha256"))
      return damaged(name + " was changed");
  }
  return std::move(manifest);
}

}  // namespace

ArchiveWriter::ArchiveWriter(std::string kind, Write write)
    : kind_(std::move(kind)),
      write_(std::move(write)),
      now_(static_cast<uint64_t>(to_unix_ms(io::wall_now()) / 1000)) {}

Result<> ArchiveWriter::put(const std::string& name, std::string_view bytes) {
  PH_TRY(write_(tar::header({.name = name, .size = bytes.size(), .mode = 0600, .modified = now_})));
  PH_TRY(write_(bytes));
  return write_(std::string(tar::padding(bytes.size()), '\0'));
}

Result<> ArchiveWriter::add(const std::string& name, std::string_view bytes) {
  entries_.push_back(json::object{{"name", name}, {"sha256", sha256(bytes)}});
  return put(name, bytes);
}

Result<> ArchiveWriter::finish(json::object about) {
  about["schema"] = kArchiveVersion;
  about["kind"] = kind_;
  about["entries"] = std::move(entries_);
  PH_TRY(put(std::string(kManifest), json::serialize(about) + "\n"));
  return write_(tar::end());
}

Result<json::object> read_archive(std::string_view kind, BodyReader& from,
                                  const std::function<Result<>(const std::string&, std::string)>& take) {
  std::map<std::string, std::string> sums;
  for (;;) {
    PH_ASSIGN(const std::string block, read_bytes(from, tar::kBlock));
    const auto entry = tar::parse_header(block);
    if (!entry) return damaged(entry.error().detail);
    if (!*entry) return damaged("it has no manifest");
    if (sums.size() == kArchiveEntriesMax) return damaged("it has too many entries");
    if ((*entry)->size > ((*entry)->name == kManifest ? kManifestMax : kArchiveEntryMax))
      return damaged((*entry)->name + " is too large");
    PH_ASSIGN(std::string bytes, read_bytes(from, (*entry)->size));
    PH_TRY(read_bytes(from, tar::padding((*entry)->size)));
    if ((*entry)->name == kManifest) {
      PH_ASSIGN(json::object manifest, check_manifest(kind, bytes, sums));
      PH_TRY(skip_rest(from));
      return manifest;
    }
    if (!sums.emplace((*entry)->name, sha256(bytes)).second) return damaged((*entry)->name + " occurs twice");
    PH_TRY(take((*entry)->name, std::move(bytes)));
  }
}

}  // namespace ph::host
