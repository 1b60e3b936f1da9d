// Adapts the store after `image install`, as the marks of host/system/node_units.h ask.
#pragma once

#include "core/settings/settings.h"
#include "port/files.h"
#include "port/keyed_store.h"

namespace ph {

/// Call it before anything else reads the store. After a crash, the next start repeats it.
Result<> adopt_copied_data(const settings::Settings& settings, port::Files& files, port::KeyedStore& store);

}  // namespace ph
