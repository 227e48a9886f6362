# Every standard and implementation specification of 45 CFR 164.308 to 164.316. The texts are our own summaries.
# `also` holds the controls of NIST SP 800-53 Rev. 5 that NIST SP 800-66 Rev. 2 relates to the paragraph.
standard: HIPAA Security Rule, 45 CFR 164.308 to 164.316
other_numbering: NIST SP 800-53
applies: You are a covered entity or a business associate, and the buckets contain electronic PHI.
groups:

  - title: Administrative safeguards (164.308)
    controls:
      - paragraph: 164.308(a)(1)(i)
        also: [RA-1]
        kind: standard
        title: Security management process
        text: Maintain policies and procedures to prevent, detect, contain and correct security violations.
      - paragraph: 164.308(a)(1)(ii)(A)
        also: [RA-1, RA-3]
        kind: required
        title: Risk analysis
        text: Assess the threats to your PHI and its vulnerabilities.
        offered: dwd scans its dependencies for known vulnerabilities (`dwctl security scan`).
        evidence: [scan]
      - paragraph: 164.308(a)(1)(ii)(B)
        also: [PL-2, RA-2, RA-3]
        kind: required
        title: Risk management
        text: Reduce the identified risks to a justifiable level.
      - paragraph: 164.308(a)(1)(ii)(C)
        also: [PS-8]
        kind: required
        title: Sanction policy
        text: Discipline staff who violate your security policies.
      - paragraph: 164.308(a)(1)(ii)(D)
        also: [AU-6, AU-7, CA-7, IR-5, IR-6, SI-4]
        kind: required
        title: Information system activity review
        text: Review logs, access reports and incident records regularly.
        checks: [audit.access]
        yours: Review the audit log, and record each review.
        evidence: [incidents]
      - paragraph: 164.308(a)(2)
        also: [CA-6, PM-2]
        kind: standard
        title: Assigned security responsibility
        text: Designate one official who is responsible for security.
      - paragraph: 164.308(a)(3)(i)
        also: [AC-1, AC-2, AC-3, AC-5, AC-6]
        kind: standard
        title: Workforce security
        text: Give staff the access to PHI that they need, and deny access to everyone else.
        checks: [access.anonymous, access.least_privilege]
        yours: Decide who needs access, and document the policy.
      - paragraph: 164.308(a)(3)(ii)(A)
        also: [AC-1, AC-2, AC-3, AC-4, MA-5, MP-2, PS-1, PS-6, PS-7]
        kind: addressable
        title: Authorization and/or supervision
        text: Authorize or supervise staff who work with or near PHI.
        checks: [access.purpose]
        yours: Approve each grant, and supervise the staff who operate the nodes.
      - paragraph: 164.308(a)(3)(ii)(B)
        also: [AC-2, PS-1, PS-2, PS-3, PS-5, PS-6, PS-7]
        kind: addressable
        title: Workforce clearance procedure
        text: Verify that each person's access is appropriate.
        checks: [access.review]
        yours: Screen staff, and evaluate each entry in an access review.
      - paragraph: 164.308(a)(3)(ii)(C)
        also: [PS-1, PS-4, PS-5]
        kind: addressable
        title: Termination procedures
        text: Revoke a person's access when their employment ends.
        checks: [access.review]
        yours: Revoke access on the day a person leaves. A review only catches missed revocations.
      - paragraph: 164.308(a)(4)(i)
        also: [AC-1, AC-2, AC-5, AC-6]
        kind: standard
        title: Information access management
        text: Allow only the minimum necessary access to PHI, as the Privacy Rule permits.
        checks: [access.purpose, access.minimum_necessary, data.egress]
        yours: Define roles and purposes. dwd cannot verify that a stated purpose is true.
      - paragraph: 164.308(a)(4)(ii)(A)
        also: [AC-5, AC-6, CA-3]
        kind: required
        title: Isolating clearinghouse functions
        text: Isolate a clearinghouse's PHI from the rest of the organization.
        applies: You run a health care clearinghouse inside a larger organization.
      - paragraph: 164.308(a)(4)(ii)(B)
        also: [AC-1, AC-2, AC-3, AC-4, PS-6, PS-7]
        kind: addressable
        title: Access authorization
        text: Follow a defined procedure to grant access to PHI.
        checks: [access.least_privilege, access.purpose]
        yours: Define who can approve a grant.
      - paragraph: 164.308(a)(4)(ii)(C)
        also: [AC-1, AC-2]
        kind: addressable
        title: Access establishment and modification
        text: Document, review and update each user's access rights.
        checks: [access.review, operations.changes]
        yours: Update access rights when duties change.
      - paragraph: 164.308(a)(5)(i)
        also: [AT-1, AT-2, AT-3, AT-4]
        kind: standard
        title: Security awareness and training
        text: Provide security training to all staff, including management.
      - paragraph: 164.308(a)(5)(ii)(A)
        also: [AT-2, AT-3]
        kind: addressable
        title: Security reminders
        text: Send periodic security reminders to staff.
      - paragraph: 164.308(a)(5)(ii)(B)
        also: [AT-2, AT-3]
        kind: addressable
        title: Protection from malicious software
        text: Prevent, detect and report malware.
      - paragraph: 164.308(a)(5)(ii)(C)
        also: [AT-3, AU-6]
        kind: addressable
        title: Log-in monitoring
        text: Monitor sign-in attempts, and report anomalies.
        offered: >-
          dwd detects attacks on its APIs and raises alerts (`dwctl security`). By default, failed sign-ins lock out
          only keys with a chosen secret. Turn on `security.strict_lockout` to include generated keys and tokens.
        evidence: [sign-ins, lockouts]
      - paragraph: 164.308(a)(5)(ii)(D)
        also: [AT-2, AT-3]
        kind: addressable
        title: Password management
        text: Follow a defined procedure to create, change and protect passwords.
        offered: dwd has no passwords. It generates keys and tokens, which their holders must protect.
      - paragraph: 164.308(a)(6)(i)
        also: [IR-1, IR-2, IR-3, IR-4]
        kind: standard
        title: Security incident procedures
        text: Have a plan for security incidents.
      - paragraph: 164.308(a)(6)(ii)
        also: [IR-4, IR-5, IR-6, IR-7, IR-8, IR-9]
        kind: required
        title: Response and reporting
        text: Respond to incidents, limit their impact, and document the outcome.
        checks: [operations.incidents]
        yours: Record each incident, respond to it, and send the notifications that the law requires.
      - paragraph: 164.308(a)(7)(i)
        also: [CP-1, CP-2]
        kind: standard
        title: Contingency plan
        text: Plan for events that damage systems containing PHI.
      - paragraph: 164.308(a)(7)(ii)(A)
        also: [CP-6, CP-9, CP-9(1)]
        kind: required
        title: Data backup plan
        text: Keep exact, retrievable copies of PHI.
        offered: dwd creates and verifies backups (`dwctl backup`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(B)
        also: [CP-2, CP-6, CP-7, CP-8, CP-9, CP-10]
        kind: required
        title: Disaster recovery plan
        text: Be able to restore lost data.
        offered: dwd runs and measures restore and failover drills (`dwctl drill`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(C)
        also: [CP-2, CP-10]
        kind: required
        title: Emergency mode operation plan
        text: Keep PHI protected during emergency operations.
      - paragraph: 164.308(a)(7)(ii)(D)
        also: [CP-2, CP-3, CP-4]
        kind: addressable
        title: Testing and revision procedures
        text: Test and revise the contingency plans periodically.
        offered: dwd runs and measures restore and failover drills (`dwctl drill`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(E)
        also: [CP-2, CP-2(8), RA-2, RA-2(1)]
        kind: addressable
        title: Applications and data criticality analysis
        text: Rank applications and data by criticality.
      - paragraph: 164.308(a)(8)
        also: [CA-1, CA-2, CA-6, CA-7, CA-8]
        kind: standard
        title: Evaluation
        text: Evaluate your safeguards periodically and after changes.
        offered: The cluster runs self-tests of its checks, which you can use in an evaluation.
        evidence: [self-tests, last-self-tests]
      - paragraph: 164.308(b)(1)
        also: [CA-3, PS-7, SA-9]
        kind: standard
        title: Business associate contracts and other arrangements
        text: Let third parties handle PHI only after they give assurances that they will protect it.
      - paragraph: 164.308(b)(3)
        also: [CA-3, SA-4, SA-9]
        kind: required
        title: Written contract or other arrangement
        text: Document these assurances in writing.

  - title: Physical safeguards (164.310)
    controls:
      - paragraph: 164.310(a)(1)
        also: [PE-1, PE-2, PE-3, PE-3(1), PE-4, PE-5]
        kind: standard
        title: Facility access controls
        text: Limit physical access to systems and facilities to authorized people.
      - paragraph: 164.310(a)(2)(i)
        also: [CP-2, CP-6, CP-7, PE-2, PE-3, PE-17]
        kind: addressable
        title: Contingency operations
        text: Allow facility access for staff who restore data in an emergency.
      - paragraph: 164.310(a)(2)(ii)
        also: [PE-1, PL-2]
        kind: addressable
        title: Facility security plan
        text: Protect premises and equipment from intruders, tampering and theft.
      - paragraph: 164.310(a)(2)(iii)
        also: [PE-1, PE-2, PE-3, PE-3(1), PE-6, PE-8]
        kind: addressable
        title: Access control and validation procedures
        text: Validate entry based on role, and escort visitors.
      - paragraph: 164.310(a)(2)(iv)
        also: [MA-1, MA-2, MA-6]
        kind: addressable
        title: Maintenance records
        text: Document repairs and changes to locks, entrances and walls.
      - paragraph: 164.310(b)
        also: [AC-3, AC-4, AC-11, AC-12, AC-16, AC-17, AC-19, PE-3, PE-5, PL-4, PS-6]
        kind: standard
        title: Workstation use
        text: Define how and where workstations with access to PHI can be used.
      - paragraph: 164.310(c)
        also: [MP-2, MP-3, MP-4, PE-2, PE-3, PE-4, PE-5, PE-18]
        kind: standard
        title: Workstation security
        text: Restrict physical access to these workstations to authorized users.
      - paragraph: 164.310(d)(1)
        also: [CM-8, MP-1, MP-2, MP-3, MP-4, MP-5, MP-6, PE-16, PE-20]
        kind: standard
        title: Device and media controls
        text: Control the receipt, movement and removal of hardware and media that contain PHI.
      - paragraph: 164.310(d)(2)(i)
        also: [MP-6]
        kind: required
        title: Disposal
        text: Dispose of PHI and its media securely.
        offered: dwd disposes of objects and issues a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: 164.310(d)(2)(ii)
        also: [MP-6]
        kind: required
        title: Media re-use
        text: Erase PHI from media before reuse.
      - paragraph: 164.310(d)(2)(iii)
        also: [CM-8, MP-5, PE-16, PE-20, PS-6]
        kind: addressable
        title: Accountability
        text: Record the movement of hardware and media, and who is responsible for them.
      - paragraph: 164.310(d)(2)(iv)
        also: [CP-9, MP-4]
        kind: addressable
        title: Data backup and storage
        text: Back up PHI when needed before moving equipment.
        offered: dwd creates and verifies backups (`dwctl backup`).

  - title: Technical safeguards (164.312)
    controls:
      - paragraph: 164.312(a)(1)
        also: [AC-1, AC-3, AC-5, AC-6]
        kind: standard
        title: Access control
        text: Allow only authorized people and programs to access PHI.
        checks: [access.anonymous, access.least_privilege, access.purpose, access.minimum_necessary, data.egress]
        yours: Control access on the node hosts and in the applications that read from dwd.
      - paragraph: 164.312(a)(2)(i)
        also: [AC-2, AC-3, IA-2, IA-3, IA-4, IA-8]
        kind: required
        title: Unique user identification
        text: Assign each user a unique identity, and track it.
        checks: [access.unique_user]
        yours: Ensure that keys are not shared. dwd cannot verify who is using a key.
      - paragraph: 164.312(a)(2)(ii)
        also: [AC-2, AC-3, CP-2]
        kind: required
        title: Emergency access procedure
        text: Provide a way to access PHI in an emergency.
        checks: [access.break_glass]
        yours: Define what counts as an emergency, and review each use.
      - paragraph: 164.312(a)(2)(iii)
        also: [AC-12]
        kind: addressable
        title: Automatic logoff
        text: Terminate sessions after a defined period of inactivity.
        checks: [access.logoff]
        yours: >-
          Lock workstations, and expire sessions in your applications. Give every operator a second factor. Without one,
          signing in again needs only the key file or token on the idle terminal.
      - paragraph: 164.312(a)(2)(iv)
        also: [SC-13]
        kind: addressable
        title: Encryption and decryption
        text: Encrypt stored PHI.
        checks: [rest.encryption]
        yours: Protect the nodes' key files. Keep PHI out of object names and tags.
      - paragraph: 164.312(b)
        also: [AU-1, AU-2, AU-3, AU-4, AU-6, AU-7, AU-8]
        kind: standard
        title: Audit controls
        text: Record activity in systems that contain PHI, and be able to examine it.
        checks: [audit.access, audit.retention, operations.changes]
        yours: Record activity on the hosts and in your applications.
      - paragraph: 164.312(c)(1)
        also: [CP-9, MP-2, MP-5, SC-8, SI-1, SI-7]
        kind: standard
        title: Integrity
        text: Protect PHI from improper modification or destruction.
        checks: [access.least_privilege, data.validation]
        yours: Turn on versioning or object lock where PHI must not be overwritten.
      - paragraph: 164.312(c)(2)
        also: [SC-8, SI-7]
        kind: addressable
        title: Mechanism to authenticate electronic PHI
        text: Be able to show that PHI is unchanged.
        checks: [data.validation]
        yours: Have your clients send checksums, and compare them when they read.
      - paragraph: 164.312(d)
        also: [IA-2, IA-3, IA-4, IA-8, IA-9]
        kind: standard
        title: Person or entity authentication
        text: Verify the identity of anyone who requests PHI.
        checks: [access.anonymous, access.unique_user]
        yours: Verify a person's identity before you issue a key. Give every operator a second factor.
        evidence: [second-factors]
      - paragraph: 164.312(e)(1)
        also: [SC-8]
        kind: standard
        title: Transmission security
        text: Protect PHI while it crosses a network.
        checks: [transit.tls, data.egress]
        yours: Protect the connections between your applications and their users.
      - paragraph: 164.312(e)(2)(i)
        also: [SC-8, SI-7]
        kind: addressable
        title: Integrity controls
        text: Detect modification of PHI in transit.
        checks: [transit.tls, data.validation]
        yours: Have your clients verify the cluster's certificate.
      - paragraph: 164.312(e)(2)(ii)
        also: [SC-8, SC-12, SC-13]
        kind: addressable
        title: Encryption
        text: Encrypt PHI in transit.
        checks: [transit.tls]
        yours: Provide and renew the listener certificates.

  - title: Organizational requirements (164.314)
    controls:
      - paragraph: 164.314(a)(1)
        also: [PS-6, PS-7, SA-4, SA-9]
        kind: standard
        title: Business associate contracts or other arrangements
        text: Ensure that business associate agreements meet the following requirements.
      - paragraph: 164.314(a)(2)(i)
        also: [IR-6, PS-6, PS-7, SA-4, SA-9]
        kind: required
        title: Business associate contracts
        text: Require associates to comply with the rule, bind their subcontractors, and report incidents.
      - paragraph: 164.314(a)(2)(ii)
        also: [CA-3, PS-6, PS-7, SA-9]
        kind: required
        title: Other arrangements
        text: Another arrangement can replace a contract where 164.504(e)(3) allows it.
      - paragraph: 164.314(a)(2)(iii)
        also: [IR-6, PS-6, PS-7, SA-4, SA-9]
        kind: required
        title: Business associate contracts with subcontractors
        text: Apply the same terms to contracts with subcontractors.
      - paragraph: 164.314(b)(1)
        also: [PL-2]
        kind: standard
        title: Requirements for group health plans
        text: Ensure that the plan documents require the sponsor to protect PHI.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(i)
        also: [PL-2]
        kind: required
        title: Safeguards of the plan sponsor
        text: Require the sponsor to maintain safeguards.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(ii)
        also: [PL-2]
        kind: required
        title: Adequate separation
        text: Require the sponsor to secure the separation between itself and the plan.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(iii)
        also: [SA-9]
        kind: required
        title: Agents of the plan sponsor
        text: Require the sponsor to ensure that its agents provide the same protection.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(iv)
        also: [IR-6]
        kind: required
        title: Reports of the plan sponsor
        text: Require the sponsor to report incidents to the plan.
        applies: You are a group health plan.

  - title: Policies, procedures and documentation (164.316)
    controls:
      - paragraph: 164.316(a)
        also: [PL-1, PL-2, RA-1, RA-3]
        kind: standard
        title: Policies and procedures
        text: Have policies and procedures that meet the rule.
      - paragraph: 164.316(b)(1)
        also: [CA-2, PL-2]
        kind: standard
        title: Documentation
        text: Keep written policies, and written records of the activities that the rule requires.
        checks: [operations.changes]
        yours: Write the policies, and keep records of all activity outside the cluster.
      - paragraph: 164.316(b)(2)(i)
        also: [SI-12]
        kind: required
        title: Time limit
        text: Retain this documentation for six years after it was created or last in effect.
        checks: [audit.retention]
        yours: Retain your policies and evidence packages for the same period.
      - paragraph: 164.316(b)(2)(ii)
        also: [AC-1, AT-1, AU-1, CA-1, CM-1, CP-1, IA-1, IR-1, MA-1, MP-1, PE-1, PL-1, PM-1, PS-1, PT-1, RA-1, SA-1,
          SC-1, SI-1, SR-1]
        kind: required
        title: Availability
        text: Make the documentation available to the people who must follow it.
      - paragraph: 164.316(b)(2)(iii)
        also: [AC-1, AT-1, AU-1, CA-1, CM-1, CP-1, IA-1, IR-1, MA-1, MP-1, PE-1, PL-1, PM-1, PS-1, PT-1, RA-1, SA-1,
          SC-1, SI-1, SR-1]
        kind: required
        title: Updates
        text: Review and update the documentation periodically.
