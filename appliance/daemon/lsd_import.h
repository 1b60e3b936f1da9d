// Imports the progress of LSD's client: its offsets become cursors in the ledger of a stopped node's agent.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "core/migrate/lsd.h"
#include "core/settings/settings.h"

namespace ph {

struct LsdOffsetImport {
  struct File {
    std::string path;
    uint64_t size = 0;
    uint64_t begins_at = 0;
    std::string why;  // reason to begin at 0 although there is an offset for the inode; empty: begins at the offset
  };
  std::vector<File> files;  // that the agent had not seen before
  size_t unused = 0;        // entries without a file
};

/// Makes the agent of `settings` scan its directory once, without sending anything, and stores the position at which it
/// starts to read each new file. Repeating this changes nothing. Errors: takeover.no_agent, and those of the store
/// (also when the node runs), the directory and the files.
Result<LsdOffsetImport> import_lsd_offsets(const settings::Settings& settings,
                                           const std::vector<migrate::LsdOffset>& offsets);

}  // namespace ph
