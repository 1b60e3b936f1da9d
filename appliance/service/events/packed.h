// Makes the block iterator of core/link/packed.h available in this room.
#pragma once

#include "core/link/packed.h"

namespace ph::relay {

using link::for_each_block;

}  // namespace ph::relay
