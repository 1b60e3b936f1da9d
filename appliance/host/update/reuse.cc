#include "host/update/reuse.h"

#include <algorithm>
#include <memory>

#include "base/coding.h"
#include "host/update/block_search.h"
#include "host/update/boot_files.h"
#include "host/update/install.h"

namespace ph::update {
namespace {

constexpr uint32_t kCopiesMax = kManifestMax / sizeof(BlockSum);  // one for each block of the largest index

BasePart base_part(Result<Region> opened) {
  if (!opened) return {};
  const auto region = std::make_shared<Region>(std::move(*opened));
  return {region->bytes(), [region](uint64_t offset, std::span<char> into) { return region->read(offset, into); }};
}

/// Returns a part whose first chunk is at `position` of the file, and advances `position` behind its last one.
BasePart part_of_file(const BasePart& file, const Part& part, uint64_t& position) {
  std::vector<uint64_t> places;  // 0: the chunk consists of zeros
  for (size_t i = 0; i < part.chunks.size(); ++i) {
    places.push_back(part.chunks[i].empty() ? 0 : position);
    if (places.back() != 0) position += part.bytes_of(i);
  }
  return {part.bytes, [file, places, size = part.chunk_bytes](uint64_t offset, std::span<char> into) -> Result<> {
            while (!into.empty()) {
              const std::span<char> piece = into.first(std::min<uint64_t>(into.size(), size - offset % size));
              if (const uint64_t place = places[offset / size]; place == 0)
                std::ranges::fill(piece, '\0');
              else
                PH_TRY(file.read(place + offset % size, piece));
              into = into.subspan(piece.size());
              offset += piece.size();
            }
            return {};
          }};
}

void append_block(Copies& copies, const Copy& block) {
  Copy* const last = copies.empty() ? nullptr : &copies.back();
  if (last && last->part == block.part && last->from + last->bytes == block.from && last->to + last->bytes == block.to)
    last->bytes += block.bytes;
  else
    copies.push_back(block);
}

}  // namespace

Base running_base(const Machine& machine) {
  Base base;
  const auto slots = find_slots(read_partitions(machine.disk).value_or(PartitionTable{}), machine);
  if (slots) {
    base[0] = base_part(Region::to_read(machine.disk, slots->running.root));
    base[1] = base_part(Region::to_read(machine.disk, slots->running.verity));
  }
  if (const auto uki = BootFiles(machine.boot).find(machine.version); uki && *uki)
    base[2] = base_part(Region::to_read_file(machine.boot + "/" + (*uki)->name));
  return base;
}

Result<LocalUpdate> LocalUpdate::open(const std::string& path) {
  PH_ASSIGN(Region region, Region::to_read_file(path));
  const BasePart file = base_part(std::move(region));
  uint64_t position = 0;
  auto header = read_header([&](std::span<char> into) -> Result<size_t> {
    into = into.first(std::min<uint64_t>(into.size(), file.bytes - position));
    PH_TRY(file.read(position, into));
    position += into.size();
    return into.size();
  });
  if (!header) return fail(header.error().code, path + ": " + header.error().detail);
  LocalUpdate out{.header = std::move(*header)};
  for (size_t i = 0; i < out.content.size(); ++i)
    out.content[i] = part_of_file(file, *out.header.manifest.parts()[i], position);
  if (position > file.bytes) return fail(file_errors::truncated, path + ": the update ends early");
  return out;
}

Copies find_copies(const Manifest& update, const Base& base, uint64_t resume) {
  Copies copies;
  uint64_t begin = 0;  // of the part in the payload
  for (size_t i = 0; i < base.size(); ++i) {
    const Part& part = *update.parts()[i];
    const size_t first =
        std::min<uint64_t>(part.blocks.size(), resume > begin ? (resume - begin + kBlockBytes - 1) / kBlockBytes : 0);
    const auto places = search_blocks(std::span(part.blocks).subspan(first), base[i]);
    for (size_t block = 0; block < places.size(); ++block)
      if (places[block]) append_block(copies, {i, *places[block], begin + (first + block) * kBlockBytes, kBlockBytes});
    begin += part.payload_bytes();
  }
  return copies;
}

std::vector<Range> missing_ranges(const UpdateHeader& header, const Copies& copies, uint64_t resume) {
  std::vector<Range> ranges;
  uint64_t position = resume;
  const auto add_until = [&](uint64_t end) {
    if (end > position) ranges.push_back({header.bytes.size() + position, end - position});
  };
  for (const Copy& copy : copies) {
    add_until(copy.to);
    position = std::max(position, copy.to + copy.bytes);
  }
  add_until(header.manifest.payload_bytes());
  return ranges;
}

uint64_t bytes_in(const std::vector<Range>& ranges) {
  uint64_t sum = 0;
  for (const Range& range : ranges) sum += range.bytes;
  return sum;
}

std::string encode_copies(const Copies& copies) {
  std::string out;
  put_fixed<uint64_t>(out, copies.size());
  for (const Copy& copy : copies)
    for (const uint64_t number : {copy.part, copy.from, copy.to, copy.bytes}) put_fixed<uint64_t>(out, number);
  return out;
}

Result<Copies> read_copies(const ReadBytes& read, const Manifest& update) {
  const auto next = [&](uint64_t min, uint64_t max) -> Result<uint64_t> {
    std::array<char, sizeof(uint64_t)> bytes{};
    PH_TRY(read_exactly(read, bytes));
    const auto number = load_fixed<uint64_t>(bytes.data());
    if (number < min || number > max) return fail(install_errors::damaged, "the list of reused blocks is damaged");
    return number;
  };
  PH_ASSIGN(const uint64_t count, next(0, kCopiesMax));
  Copies copies(count);
  const uint64_t payload = update.payload_bytes();
  uint64_t end = 0;
  for (Copy& copy : copies) {
    PH_ASSIGN(copy.part, next(0, update.parts().size() - 1));
    PH_ASSIGN(copy.from, next(0, kPartMax));
    PH_ASSIGN(copy.to, next(end, payload));
    PH_ASSIGN(copy.bytes, next(1, payload - copy.to));
    end = copy.to + copy.bytes;
  }
  return copies;
}

ReadBytes assemble(Copies copies, Base base, uint64_t resume, ReadBytes missing) {
  return [copies = std::move(copies), base = std::move(base), missing = std::move(missing), position = resume,
          next = size_t{0}](std::span<char> into) mutable -> Result<size_t> {
    while (next < copies.size() && copies[next].to + copies[next].bytes <= position) ++next;
    if (next == copies.size() || position < copies[next].to) {
      if (next < copies.size()) into = into.first(std::min<uint64_t>(into.size(), copies[next].to - position));
      PH_ASSIGN(const size_t count, missing(into));
      position += count;
      return count;
    }
    const Copy& copy = copies[next];
    const BasePart& part = base[copy.part];
    into = into.first(std::min<uint64_t>(into.size(), copy.to + copy.bytes - position));
    if (copy.from + copy.bytes > part.bytes || !part.read(copy.from + position - copy.to, into))
      return fail(install_errors::damaged, "a block of the running version cannot be read");
    position += into.size();
    return into.size();
  };
}

}  // namespace ph::update
