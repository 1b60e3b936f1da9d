#include "service/agent/unpacked_file.h"

#include <algorithm>
#include <utility>

#include "core/agent/fingerprint.h"

namespace ph::agent {
namespace {

constexpr uint64_t kLanesBytesMax = uint64_t{96} << 20;
constexpr uint64_t kGzipLaneBytes = uint64_t{48} << 10;
constexpr uint64_t kZstdLaneBytes = uint64_t{2} << 20;  // at the default level
// Split lines of containers are read with the megabyte before them. If a file begins many lanes, these keep that much.
constexpr uint64_t kLanesUsual = 8;
constexpr uint64_t kLookBackBytes = uint64_t{1} << 20;
// A lane keeps all content within its window, so such a file may take no more memory than the largest usual window.
constexpr uint64_t kLargeWindowBytesMax = uint64_t{128} << 20;

}  // namespace

Result<std::shared_ptr<UnpackedFile>> UnpackedFile::open(std::unique_ptr<port::File> packed, chunk::Compression how,
                                                         std::shared_ptr<Lanes> lanes) {
  PH_ASSIGN(const port::FileStat stat, packed->stat());
  std::shared_ptr<UnpackedFile> file(new UnpackedFile);
  file->packed_ = std::move(packed);
  file->how_ = how;
  file->lanes_ = std::move(lanes);
  file->stat_ = {.kind = stat.kind, .modified_ns = stat.modified_ns, .owner = stat.owner};
  PH_ASSIGN(const Lane* lane, file->advance(0, kPrefixMax));
  if (lane->damaged && lane->output.empty() && how == chunk::Compression::zstd) {
    file->lanes_->pop_front();
    file->large_window_ = true;
    PH_ASSIGN(lane, file->advance(0, kPrefixMax));
  }
  file->prefix_ = lane->output.substr(0, kPrefixMax);
  return file;
}

UnpackedFile::~UnpackedFile() {
  lanes_->remove_if([this](const Lane& lane) { return lane.file == this; });
}

Result<UnpackedFile::End> UnpackedFile::measure(uint64_t bytes_max) {
  if (large_window_) bytes_max = std::min(bytes_max, kLargeWindowBytesMax);
  PH_ASSIGN(const Lane* lane, advance(bytes_max, bytes_max + 1));
  const uint64_t size = lane->first + lane->output.size();
  const End end = size > bytes_max ? End::beyond_limit : lane->whole ? End::whole : End::damaged;
  stat_.size = stat_.allocated = end == End::whole ? size : lane->line_end;
  if (end == End::damaged) prefix_.resize(std::min<uint64_t>(prefix_.size(), stat_.size));
  lanes_->pop_front();
  return end;
}

Result<size_t> UnpackedFile::read_at(uint64_t offset, char* into, size_t size) {
  if (offset >= stat_.size) return 0;
  size = std::min<uint64_t>(size, stat_.size - offset);
  if (offset + size <= prefix_.size()) return prefix_.copy(into, size, offset);
  PH_ASSIGN(const Lane* lane, advance(offset, offset + size));
  return lane->output.copy(into, size, std::min<uint64_t>(offset - lane->first, lane->output.size()));
}

void UnpackedFile::add_lane() {
  uint64_t bytes = 0;
  lanes_->remove_if([&bytes](const Lane& lane) {
    bytes += lane.output.capacity() + (lane.file->how_ == chunk::Compression::gzip ? kGzipLaneBytes : kZstdLaneBytes);
    return bytes > kLanesBytesMax;
  });
  lanes_->push_front({this, StreamDecompressor::make(chunk::format_of(how_), large_window_)});
  ++lanes_begun_;
}

/// Returns a lane with the bytes [first, last), as far as the file has them. It is the first lane of the pool.
Result<UnpackedFile::Lane*> UnpackedFile::advance(uint64_t first, uint64_t last) {
  auto best = lanes_->end();
  for (auto lane = lanes_->begin(); lane != lanes_->end(); ++lane)
    if (lane->file == this && lane->first <= first && (best == lanes_->end() || lane->first > best->first)) best = lane;
  if (best != lanes_->end())
    lanes_->splice(lanes_->begin(), *lanes_, best);
  else
    add_lane();
  const uint64_t kept = lanes_begun_ > kLanesUsual ? kLookBackBytes : kWindowMax;
  const auto unpacked = unpack(lanes_->front(), first - std::min(first, kept), last);
  if (unpacked) return &lanes_->front();
  lanes_->pop_front();
  return std::unexpected(unpacked.error());
}

Result<> UnpackedFile::unpack(Lane& lane, uint64_t first, uint64_t last) {
  char input[16 * 1024];
  while (!lane.damaged && lane.first + lane.output.size() < last) {
    const uint64_t passed = std::min<uint64_t>(first - std::min(first, lane.first), lane.output.size());
    lane.output.erase(0, passed);
    lane.first += passed;
    PH_ASSIGN(const size_t size, packed_->read_at(lane.consumed, input, sizeof input));
    const size_t before = lane.output.size();
    const auto step = lane.decompressor->step({input, size}, lane.output);
    if (const size_t newline = ByteView(lane.output).substr(before).rfind('\n'); newline != ByteView::npos)
      lane.line_end = lane.first + before + newline + 1;
    if (!step && step.error().code != compression_errors::malformed) return std::unexpected(step.error());
    if (step && step->consumed == 0 && step->produced == 0) break;
    lane.damaged = !step;
    lane.consumed += step ? step->consumed : 0;
    lane.whole = step && step->member_ended;
  }
  lane.output.shrink_to_fit();
  return {};
}

}  // namespace ph::agent
