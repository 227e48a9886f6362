# Where each check lives: the modules that enforce it, the tests of those, and the names of its evidence.
access.anonymous:
  modules: [dwd.features.compliance.enforcement.enforcer]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_only_a_person_with_a_grant_gets_in_and_only_over_tls
access.unique_user:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.features.compliance.enforcement.grant_store]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_only_a_person_with_a_grant_gets_in_and_only_over_tls
    - tests/unit/features/compliance/enforcement/test_grant_store.py::test_key_has_one_holder_and_bad_input_changes_nothing
access.least_privilege:
  modules: [dwd.objects.access.decide, dwd.api.plugins.access]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_self_tests.py::test_self_tests_pass_and_fail_with_the_enforcer_and_leave_nothing
access.purpose:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.features.compliance.enforcement.core.grants]
  evidence: [reads, refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_grant_reaches_no_further_than_its_role_prefix_purpose_and_time
access.minimum_necessary:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.features.compliance.enforcement.core.grants]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_grant_reaches_no_further_than_its_role_prefix_purpose_and_time
access.break_glass:
  modules: [dwd.features.compliance.enforcement.grant_store, dwd.features.compliance.enforcement.core.grants]
  evidence: [admin-acts, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_grant_store.py::test_emergency_access_is_short_has_a_reason_and_is_reviewed_by_another
access.logoff:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.features.compliance.enforcement.sessions]
  evidence: [sign-ins, second-factors, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_sessions.py::test_idle_session_ends_on_every_node_until_its_operator_signs_in
    - tests/unit/features/compliance/enforcement/test_sessions.py::test_idle_token_ends_and_its_use_is_seldom_written
access.lockout:
  modules: [dwd.features.intrusion.lockout_filter, dwd.features.intrusion.core.brute_force, dwd.features.compliance.enforcement.floors]
  evidence: [lockouts, self-tests]
  tests:
    - tests/unit/features/intrusion/test_shared_address.py::test_generated_key_is_locked_for_half_an_hour_when_that_is_demanded
access.review:
  modules: [dwd.features.compliance.reports.reviews]
  evidence: [access-reviews, self-tests]
  tests:
    - tests/unit/features/compliance/reports/test_reviews.py::test_what_nobody_attests_expires_when_the_review_is_due
    - tests/unit/features/compliance/reports/test_reviews.py::test_last_admins_are_spared_and_the_check_says_so_until_one_is_attested
transit.tls:
  modules: [dwd.features.compliance.enforcement.enforcer]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_only_a_person_with_a_grant_gets_in_and_only_over_tls
rest.encryption:
  modules: [dwd.features.compliance.enforcement.safeguards, dwd.features.compliance.enforcement.floors]
  evidence: [writes, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_write_needs_encryption_and_a_checksum_and_no_bucket_opts_out
    - tests/unit/features/compliance/enforcement/test_safeguards.py::test_encryption_the_last_policy_and_the_last_drill_stay
data.egress:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.features.compliance.enforcement.safeguards]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_safeguards.py::test_objects_leave_only_for_a_bucket_that_is_guarded_too
data.validation:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.api.s3.body]
  evidence: [self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_enforcer.py::test_write_needs_encryption_and_a_checksum_and_no_bucket_opts_out
data.classification:
  modules: [dwd.features.compliance.classification.write_screen]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_write_screen.py::test_write_is_refused_under_soc2_when_it_has_no_class
data.retention:
  modules: [dwd.objects.class_retention, dwd.features.compliance.classification.classifier]
  evidence: [refusals, self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_keeping.py::test_retention_locks_new_versions_and_keeps_old_ones_for_its_time
    - tests/unit/features/compliance/classification/test_keeping.py::test_hold_keeps_what_was_there_before_until_it_is_released
data.disposal:
  modules: [dwd.features.compliance.classification.disposal.job, dwd.features.compliance.classification.disposal.proof]
  evidence: [disposals, self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_disposal.py::test_certificate_is_signed_when_all_of_the_class_is_gone
    - tests/unit/features/compliance/classification/test_disposal.py::test_what_is_kept_stays_and_is_counted
pan.detection:
  modules: [dwd.features.compliance.classification.write_screen, dwd.features.compliance.classification.core.detectors]
  evidence: [self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_write_screen.py::test_nothing_is_stored_when_the_content_holds_a_card_number
pan.masking:
  modules: [dwd.base.card_numbers]
  evidence: [self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_card_numbers.py::test_log_holds_no_card_number
    - tests/unit/features/compliance/classification/test_card_numbers.py::test_errors_and_the_trail_hold_no_card_number
crypto.algorithms:
  modules: [dwd.base.crypto_policy]
  evidence: [self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_crypto_policy.py::test_no_module_uses_a_primitive_outside_the_policy
    - tests/unit/features/compliance/classification/test_checks.py::test_self_test_of_algorithms_notices_a_weak_suite
crypto.key_age:
  modules: [dwd.features.compliance.classification.crypto, dwd.cluster.keyring_rotation]
  evidence: [admin-acts, self-tests]
  tests:
    - tests/unit/features/compliance/classification/test_checks.py::test_old_keys_are_found_and_old_access_keys_refused_under_iso_27001
audit.access:
  modules: [dwd.features.compliance.enforcement.enforcer, dwd.net.middleware.chain]
  evidence: [reads, writes, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_self_tests.py::test_self_tests_pass_and_fail_with_the_enforcer_and_leave_nothing
audit.retention:
  modules: [dwd.features.audit.retention.settings, dwd.features.compliance.enforcement.floors]
  evidence: [settings-history, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_floors.py::test_setting_cannot_go_below_a_floor_while_the_framework_is_enabled
    - tests/unit/features/audit/retention/test_sealing.py::test_longer_retention_and_a_hold_reach_every_segment_and_only_the_hold_goes_back
operations.changes:
  modules: [dwd.features.compliance.enforcement.settings_watch]
  evidence: [admin-acts, settings-history, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_settings_watch.py::test_change_by_hand_is_found_and_no_change_by_a_verb
operations.backups:
  modules: [dwd.features.compliance.enforcement.safeguards, dwd.features.compliance.enforcement.checks.continuity]
  evidence: [drills, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_safeguards.py::test_encryption_the_last_policy_and_the_last_drill_stay
operations.incidents:
  modules: [dwd.features.compliance.reports.incidents, dwd.features.compliance.reports.core.incidents]
  evidence: [incidents, self-tests]
  tests:
    - tests/unit/features/compliance/reports/test_incidents.py::test_bad_changes_are_refused_and_change_nothing
    - tests/unit/features/compliance/reports/test_incidents.py::test_check_is_violated_while_nobody_attends_to_an_open_incident
continuity.drills:
  modules: [dwd.features.compliance.enforcement.safeguards, dwd.features.compliance.enforcement.checks.continuity]
  evidence: [drills, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_safeguards.py::test_encryption_the_last_policy_and_the_last_drill_stay
continuity.availability:
  modules: [dwd.features.compliance.enforcement.floors, dwd.features.slo.admission]
  evidence: [availability, self-tests]
  tests:
    - tests/unit/features/compliance/enforcement/test_floors.py::test_setting_cannot_go_below_a_floor_while_the_framework_is_enabled
