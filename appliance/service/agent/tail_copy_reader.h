// TailCopyReader: reads the batches of a cursor from the copy of a file that is gone (docs/tail_copies.md). The
// events have the stream and positions that they had in the file. Owned by an AgentSource.
#pragma once

#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "service/agent/source_reader.h"
#include "service/agent/tail_copy_files.h"

namespace ph::agent {

class TailCopyReader {
 public:
  struct Parts {
    const AgentOptions& options;
    port::Loop& loop;
    AgentStats& stats;
    TailStats& tail_stats;
    SourceReader& reader;
    TailCopyFiles& copy_files;
  };

  explicit TailCopyReader(const Parts& parts) : parts_(parts) {}

  /// Like SourceReader::read(). Requires reads_copy(c). Damaged frames become a gap with Read::lost_bytes.
  SourceReader::Outcome read(Cursor& c, size_t bytes_max);
  /// Like port::EventSource::compare(), for a file that cannot be read.
  port::Content compare(const Cursor& c, uint64_t end, uint32_t fingerprint);

 private:
  struct Filling {
    RecordPacker packer;
    PinnedConversion rules;
    size_t bytes_max = 0;
    SourceReader::Read read{};
  };

  Result<> fill(Cursor& c, Filling& batch);
  Result<bool> add_frame(const Cursor& c, const CopyFrame& frame, Filling& batch);
  const filter::Filter* later_filters(const Conversion* conversion, const std::vector<uint64_t>& applied);
  Result<filter::Filter::Outcome> filter_piece(const Cursor& c, const CopyFrame& frame, const filter::Filter& filter);

  const Parts parts_;
  /// One entry for each pair of configurations that has made and reads a copy.
  std::map<std::pair<uint64_t, std::vector<uint64_t>>, std::shared_ptr<const filter::Filter>> filters_;
};

}  // namespace ph::agent
