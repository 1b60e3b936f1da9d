// Translations for the hub: settings into its options, and its status into the view for operators.
#pragma once

#include "core/settings/settings.h"
#include "service/admin/cluster_view.h"
#include "service/cluster/status.h"

namespace ph::node {

/// Returns the options that follow from the settings alone. Errors: net.bad_address.
Result<cluster::Options> cluster_options(const settings::Settings& settings);
cluster::Policy cluster_policy(const settings::Cluster& from);
admin::ClusterView cluster_view(const settings::Settings& settings, const cluster::Status& from);

}  // namespace ph::node
