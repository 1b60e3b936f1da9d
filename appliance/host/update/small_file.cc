#include "host/update/small_file.h"

#include "host/update/install.h"
#include "host/update/source.h"
#include "host/update/version.h"

namespace ph::update {
namespace {

constexpr std::string_view kSmallMagic = "PHSMALL1";
constexpr size_t kHashDigits = 64;

/// Finds damage here, where the remedy is cheap, instead of after the transfer.
Result<> check_chunks(const LocalUpdate& update, const std::string& path) {
  std::string chunk;
  for (size_t number = 0; number < update.content.size(); ++number) {
    const Part& part = *update.header.manifest.parts()[number];
    for (size_t i = 0; i < part.chunks.size(); ++i) {
      if (part.chunks[i].empty()) continue;
      chunk.resize(part.bytes_of(i));
      PH_TRY(update.content[number].read(i * uint64_t{part.chunk_bytes}, chunk));
      if (sha256(chunk) != part.chunks[i]) return fail(install_errors::damaged, path + " is damaged");
    }
  }
  return {};
}

}  // namespace

Result<UpdateStart> read_start(const ReadBytes& read) {
  UpdateStart start;
  std::string magic(kSmallMagic.size(), '\0');
  if (const auto got = read_exactly(read, magic); !got && got.error().code != file_errors::truncated)
    return std::unexpected(got.error());
  if (magic == kSmallMagic) {
    magic.clear();
    start.base_hash.resize(kHashDigits);
    PH_TRY(read_exactly(read, start.base_hash));
  }
  const auto with_magic = [&](std::span<char> into) -> Result<size_t> {
    if (magic.empty()) return read(into);
    const size_t count = magic.copy(into.data(), into.size());
    magic.erase(0, count);
    return count;
  };
  PH_ASSIGN(start.header, read_header(with_magic));
  if (start.base_hash.empty()) return start;
  PH_ASSIGN(start.copies, read_copies(read, start.header.manifest));
  return start;
}

Result<> write_small_file(const std::string& older, const std::string& newer,
                          const std::function<Result<>(ByteView)>& write) {
  PH_ASSIGN(const LocalUpdate base, LocalUpdate::open(older));
  PH_ASSIGN(const LocalUpdate update, LocalUpdate::open(newer));
  const Manifest &from = base.header.manifest, &to = update.header.manifest;
  if (from.architecture != to.architecture)
    return fail(install_errors::wrong_architecture,
                older + " is for " + from.architecture + ", and " + newer + " for " + to.architecture);
  if (compare_versions(to.version, from.version) <= 0)
    return fail(install_errors::older, "version " + to.version + " of the second file is not newer than " +
                                           from.version + "; name the running version first");
  if (!from.has_index())
    return fail(install_errors::other_base, "version " + from.version + " installs only whole updates");
  PH_TRY(check_chunks(base, older));
  PH_TRY(check_chunks(update, newer));
  const Copies copies = find_copies(to, base.content);
  PH_ASSIGN(const auto source, UpdateSource::open(newer));
  source->select(missing_ranges(update.header, copies));
  PH_TRY(write(std::string(kSmallMagic) + from.root_hash + update.header.bytes + encode_copies(copies)));
  for (std::string piece(kChunkMax, '\0');;) {
    PH_ASSIGN(const size_t count, source->read(piece));
    if (count == 0) return {};
    PH_TRY(write({piece.data(), count}));
  }
}

}  // namespace ph::update
