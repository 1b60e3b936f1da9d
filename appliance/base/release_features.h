// ReleaseFeature: behaviour that waits until `upgrade finalize` has raised the data level. Only three things wait: a
// record that the previous release cannot ignore, a rule that deletes data or lowers a capacity, and a rule on which
// nodes must agree. Code asks for a feature by its name, and never compares data levels, so the release of each feature
// is written down only here (store/docs/disk_formats.md).
//
// Features that a key of the configuration enables are in host/revisions/features.cc.
#pragma once

#include <string_view>

#include "base/data_level.h"

namespace ph {

enum class ReleaseFeature : uint8_t {
  inode_reserve,
  retention_for_inodes,
  retention_for_space,
  session_eviction,
  retention_of_unconfirmed,
  context_in_limits,
  compressed_write_copies,
};

struct ReleaseFeatureRow {
  ReleaseFeature feature;
  DataLevel since;
  std::string_view waits;  // the text for operators
};

// tools/lint/stored_records.py reads the rows, so each member is a literal.
inline constexpr ReleaseFeatureRow kReleaseFeatures[] = {
    {ReleaseFeature::inode_reserve, DataLevel::v0_4_0, "events wait when only 1/32 of the inodes is free"},
    {ReleaseFeature::retention_for_inodes, DataLevel::v0_4_0,
     "categories with retain_size lose their oldest chunks when inodes run short"},
    {ReleaseFeature::retention_for_space, DataLevel::v0_4_0,
     "categories with retain_size lose their oldest chunks when disk space runs short"},
    {ReleaseFeature::session_eviction, DataLevel::v0_4_0, "absent MQTT sessions are evicted when queues fill the disk"},
    {ReleaseFeature::retention_of_unconfirmed, DataLevel::v0_5_0,
     "on a nearly full disk, retain_age and retain_size also apply to the newest 1 GiB of unconfirmed chunks"},
    {ReleaseFeature::context_in_limits, DataLevel::v0_5_0,
     "retain_size and quota also count the context of stored events"},
    {ReleaseFeature::compressed_write_copies, DataLevel::v0_6_0,
     "the journal compresses its copies of small writes, which lowers flash wear"},
};

constexpr const ReleaseFeatureRow& feature_row(ReleaseFeature feature) {
  return kReleaseFeatures[static_cast<size_t>(feature)];
}

/// Returns true if a node at this data level may use the feature.
constexpr bool level_has(DataLevel level, ReleaseFeature feature) {
  return level >= feature_row(feature).since;
}

}  // namespace ph
