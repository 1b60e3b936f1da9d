// The functions that add verbs to the command line, for main.cc, and actions to the root helper, for helper.cc.
// In each, `code` gets the exit code of the verb that is called.
#pragma once

#include <string>

#include "cli/node.h"

namespace ph::host {
class HelperActions;
}

namespace ph::cli {

void add_access_verbs(CLI::App& app, int& code);
void add_alarm_verbs(CLI::App& app, int& code);
void add_clients_verbs(CLI::App& app, int& code);
void add_cluster_verbs(CLI::App& app, int& code);
void add_events_verbs(CLI::App& app, int& code);
void add_fleet_verbs(CLI::App& app, int& code);
void add_flush_verb(CLI::App& app, int& code);
void add_enrolment_verbs(CLI::App& fleet, int& code);
void add_rollout_verbs(CLI::App& fleet, int& code);
void add_action_verbs(CLI::App& fleet, int& code);
void add_device_verbs(CLI::App& fleet, int& code);
void add_journal_verb(CLI::App& app, int& code);
void add_message_verbs(CLI::App& app, int& code);
void add_migrate_verbs(CLI::App& app, int& code);
void add_pki_verbs(CLI::App& app, int& code);
void add_probe_verbs(CLI::App& app, int& code);
void add_rebalance_verbs(CLI::App& app, int& code);
void add_route_verbs(CLI::App& app, int& code);
void add_spool_verbs(CLI::App& app, int& code);
void add_status_verbs(CLI::App& app, int& code);
void add_support_verb(CLI::App& app, int& code);
void add_system_verbs(CLI::App& app, int& code);
void add_top_verb(CLI::App& app, int& code);
void add_topic_verbs(CLI::App& app, int& code);
void add_upgrade_verbs(CLI::App& app, int& code);
void add_upstream_verbs(CLI::App& app, int& code);
/// `config`: the group of all verbs about configurations.
void add_config_readers(CLI::App& config, int& code);
/// Returns the group of verbs.
CLI::App* add_dead_letter_verbs(CLI::App& under, int& code);
/// Requires the groups `log` and `system`.
void add_maintenance_verbs(CLI::App& app, int& code);
/// Adds the two verbs, which the help does not list.
void add_manual_verbs(CLI::App& app, int& code);
/// Adds the verb to the group `system`.
void add_time_verb(CLI::App& system, int& code);

void add_maintenance_actions(host::HelperActions& actions);
void add_time_action(host::HelperActions& actions);
/// Adds the actions on the node's key and certificate; `config` is the configuration of the node.
void add_pki_actions(host::HelperActions& actions, const std::string& config);
/// Adds the action that runs a verb of `spool` for the service's node, whose store administrators may not read.
void add_spool_action(host::HelperActions& actions);
/// Adds the action that describes the machine, for the configuration at `config`; empty: that of the service.
void add_support_actions(host::HelperActions& actions, const std::string& config);
/// Adds the actions that need root.
void add_system_actions(host::HelperActions& actions);
/// Adds the action "upgrade-check", with the argument `version`. It needs root, because the store is private.
void add_upgrade_actions(host::HelperActions& actions, const std::string& config);

}  // namespace ph::cli
