#include "service/s3/upload_ledger.h"

#include <utility>

#include "base/coding.h"
#include "base/hash.h"
#include "base/stored_records.h"

namespace ph::s3 {
namespace {

constexpr uint8_t kUploadVersion = stored::version("s3_upload");

}  // namespace

UploadLedger::UploadLedger(Options options, port::KeyedStore& store, const port::Crypto& crypto)
    : options_(std::move(options)),
      uploads_prefix_(stored::prefix("s3_upload") + options_.upstream + "/o/"),
      last_prefix_(stored::prefix("s3_upload") + options_.upstream + "/l/"),
      store_(store),
      crypto_(crypto) {}

std::string UploadLedger::encode(const Upload& upload) const {
  std::string out;
  put_fixed(out, kUploadVersion);
  put_fixed(out, fnv1a(options_.place));
  put_sized(out, upload.name.text());
  put_sized(out, upload.previous);
  put_fixed(out, upload.stream.value);
  put_varint(out, upload.end);
  return out;
}

std::optional<UploadLedger::Upload> UploadLedger::decode(ByteView bytes) const {
  Reader in(bytes);
  const bool known = in.fixed<uint8_t>() == kUploadVersion;
  const uint64_t place = in.fixed<uint64_t>();
  if (const auto name = bucket::parse_object_name(in.sized()); known && name) {
    Upload out{*name, std::string(in.sized()), {in.fixed<uint64_t>()}, in.varint()};
    if (in.ok()) return place == fnv1a(options_.place) ? std::optional(std::move(out)) : std::nullopt;
  }
  // load() removes each record that it cannot use. Empty bytes stand for a missing one.
  if (!bytes.empty()) stored::removing("s3_upload", stored::prefix("s3_upload") + options_.upstream);
  return std::nullopt;
}

Result<> UploadLedger::load(const std::vector<port::OpenStream>& open, WallTime now) {
  std::map<StreamId, uint64_t> settled;
  for (const port::OpenStream& stream : open) settled[stream.stream] = stream.settled;
  PH_TRY(store_.scan(uploads_prefix_, [&](ByteView key, ByteView value) {
    const auto upload = decode(value);
    if (upload && settled.contains(upload->stream) && settled[upload->stream] < upload->end)
      uploads_.emplace(key.substr(uploads_prefix_.size()), *upload);
    else
      changes_.remove(std::string(key));
    return true;
  }));
  return store_.scan(last_prefix_, [&](ByteView key, ByteView value) {
    if (const auto last = decode(value); !last || now - last->name.day > kLastObjectKept)
      changes_.remove(std::string(key));
    return true;
  });
}

std::string UploadLedger::digest(const post::Request& events) const {
  std::string facts;
  put_sized(facts, events.id);
  put_sized(facts, events.destination);
  uint32_t content = 0;  // after a restore, the same positions can have other lines
  const event::EventId* before = nullptr;
  for (const post::Piece& piece : events.pieces) {
    const event::EventId& id = piece.entry->block.id;
    if (!before || before->origin != id.origin || before->stream != id.stream) {
      put_key(facts.append(id.origin.bytes()), id.stream.value);
      put_key(facts, piece.position());
    }
    before = &id;
    content = crc32c(piece.entry->text.view().substr(piece.offset, piece.size), content);
  }
  for (const uint64_t number : {events.events, uint64_t{events.bytes}, uint64_t{content}}) put_key(facts, number);
  return to_hex(crypto_.digest(port::Hash::sha256, facts).substr(0, 16));
}

std::optional<UploadLedger::Upload> UploadLedger::find(const std::string& digest) const {
  const auto found = uploads_.find(digest);
  return found == uploads_.end() ? std::nullopt : std::optional(found->second);
}

UploadLedger::Upload UploadLedger::reserve(const std::string& digest, const post::Request& events, WallTime now) {
  if (series_.size() > kSeriesMax) series_.clear();
  Series& series = series_[events.destination];
  if (series.stored.empty())
    if (const auto last = decode(store_.get(last_prefix_ + events.destination).value_or("").value_or("")))
      series.stored = last->name.text();
  // An upload without a success may still arrive, or never. Its number can be neither used again nor skipped.
  const bool continues = series.reserved.day == bucket::day_of(now) && series.reserved.text() == series.stored;
  if (!continues)
    series.reserved = {bucket::day_of(now), bucket::writer_name(options_.node, now, crypto_.random(8)), 0,
                       options_.suffix, options_.layout};
  ++series.reserved.sequence;
  const post::Entry& first = *events.pieces.front().entry;
  const Upload& upload = uploads_[digest] = {series.reserved, continues ? "" : series.stored, first.stream, first.last};
  changes_.put(uploads_prefix_ + digest, encode(upload));
  return upload;
}

void UploadLedger::stored(const std::string& category, const Upload& upload) {
  series_[category].stored = upload.name.text();
  changes_.put(last_prefix_ + category, encode(upload));
}

void UploadLedger::settle(StreamId stream, uint64_t position) {
  std::erase_if(uploads_, [&](const auto& one) {
    if (one.second.stream != stream || one.second.end > position) return false;
    changes_.remove(uploads_prefix_ + one.first);
    return true;
  });
}

}  // namespace ph::s3
