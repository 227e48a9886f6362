# Every standard and implementation specification of 45 CFR 164.308 to 164.316. The texts are our own summaries.
# `also` holds the controls of NIST SP 800-53 Rev. 5 that NIST SP 800-66 Rev. 2 relates to the paragraph.
standard: HIPAA Security Rule, 45 CFR 164.308 to 164.316
other_numbering: NIST SP 800-53
applies: You are a covered entity or a business associate, and the buckets hold electronic PHI.
groups:

  - title: Administrative safeguards (164.308)
    controls:
      - paragraph: 164.308(a)(1)(i)
        also: [RA-1]
        kind: standard
        title: Security management process
        text: Have rules and routines that prevent, find, contain and correct breaches of security.
      - paragraph: 164.308(a)(1)(ii)(A)
        also: [RA-1, RA-3]
        kind: required
        title: Risk analysis
        text: Work out what threatens the PHI that you hold, and where it is weakly protected.
        offered: dwd scans its own dependencies for advisories (`dwctl security scan`).
        evidence: [scan]
      - paragraph: 164.308(a)(1)(ii)(B)
        also: [PL-2, RA-2, RA-3]
        kind: required
        title: Risk management
        text: Bring the risks that you found down to a level that you can justify.
      - paragraph: 164.308(a)(1)(ii)(C)
        also: [PS-8]
        kind: required
        title: Sanction policy
        text: Discipline staff who break your rules of security.
      - paragraph: 164.308(a)(1)(ii)(D)
        also: [AU-6, AU-7, CA-7, IR-5, IR-6, SI-4]
        kind: required
        title: Information system activity review
        text: Read logs, access reports and incident records at regular times.
        checks: [audit.access]
        yours: Somebody has to read the trail, and note that they did.
        evidence: [incidents]
      - paragraph: 164.308(a)(2)
        also: [CA-6, PM-2]
        kind: standard
        title: Assigned security responsibility
        text: Name one official who answers for security.
      - paragraph: 164.308(a)(3)(i)
        also: [AC-1, AC-2, AC-3, AC-5, AC-6]
        kind: standard
        title: Workforce security
        text: Give staff the access to PHI that they need, and keep all others out.
        checks: [access.anonymous, access.least_privilege]
        yours: Decide who needs access, and write the rule down.
      - paragraph: 164.308(a)(3)(ii)(A)
        also: [AC-1, AC-2, AC-3, AC-4, MA-5, MP-2, PS-1, PS-6, PS-7]
        kind: addressable
        title: Authorization and/or supervision
        text: Authorise or supervise those who work with PHI or near it.
        checks: [access.purpose]
        yours: Approve each grant, and supervise those who run the nodes.
      - paragraph: 164.308(a)(3)(ii)(B)
        also: [AC-2, PS-1, PS-2, PS-3, PS-5, PS-6, PS-7]
        kind: addressable
        title: Workforce clearance procedure
        text: Make sure that each person's access is fitting.
        checks: [access.review]
        yours: Screen people, and judge each line of a review.
      - paragraph: 164.308(a)(3)(ii)(C)
        also: [PS-1, PS-4, PS-5]
        kind: addressable
        title: Termination procedures
        text: End a person's access when their work ends.
        checks: [access.review]
        yours: Revoke access on the day somebody leaves. A review only catches what was forgotten.
      - paragraph: 164.308(a)(4)(i)
        also: [AC-1, AC-2, AC-5, AC-6]
        kind: standard
        title: Information access management
        text: Allow access to PHI only as the Privacy Rule does, and no more than is needed.
        checks: [access.purpose, access.minimum_necessary, data.egress]
        yours: Define roles and purposes. dwd cannot tell whether a stated purpose is true.
      - paragraph: 164.308(a)(4)(ii)(A)
        also: [AC-5, AC-6, CA-3]
        kind: required
        title: Isolating clearinghouse functions
        text: Keep a clearinghouse's PHI from the rest of its organisation.
        applies: You run a health care clearinghouse inside a larger organisation.
      - paragraph: 164.308(a)(4)(ii)(B)
        also: [AC-1, AC-2, AC-3, AC-4, PS-6, PS-7]
        kind: addressable
        title: Access authorization
        text: Grant access to PHI in a defined way.
        checks: [access.least_privilege, access.purpose]
        yours: Say who may approve a grant.
      - paragraph: 164.308(a)(4)(ii)(C)
        also: [AC-1, AC-2]
        kind: addressable
        title: Access establishment and modification
        text: Record, review and change each user's rights.
        checks: [access.review, operations.changes]
        yours: Change rights when duties change.
      - paragraph: 164.308(a)(5)(i)
        also: [AT-1, AT-2, AT-3, AT-4]
        kind: standard
        title: Security awareness and training
        text: Train all staff in security, managers too.
      - paragraph: 164.308(a)(5)(ii)(A)
        also: [AT-2, AT-3]
        kind: addressable
        title: Security reminders
        text: Remind staff of security from time to time.
      - paragraph: 164.308(a)(5)(ii)(B)
        also: [AT-2, AT-3]
        kind: addressable
        title: Protection from malicious software
        text: Guard against malware, notice it and report it.
      - paragraph: 164.308(a)(5)(ii)(C)
        also: [AT-3, AU-6]
        kind: addressable
        title: Log-in monitoring
        text: Watch attempts to sign in, and report what is odd.
        offered: dwd watches for attacks at its doors, and locks attackers out (`dwctl security`).
        evidence: [sign-ins, lockouts]
      - paragraph: 164.308(a)(5)(ii)(D)
        also: [AT-2, AT-3]
        kind: addressable
        title: Password management
        text: Create, change and guard passwords in a defined way.
        offered: dwd has no passwords. It generates keys and tokens, which their holders must guard.
      - paragraph: 164.308(a)(6)(i)
        also: [IR-1, IR-2, IR-3, IR-4]
        kind: standard
        title: Security incident procedures
        text: Have a plan for security incidents.
      - paragraph: 164.308(a)(6)(ii)
        also: [IR-4, IR-5, IR-6, IR-7, IR-8, IR-9]
        kind: required
        title: Response and reporting
        text: Respond to incidents, limit their harm, and record how they ended.
        checks: [operations.incidents]
        yours: Open an incident when there is one, respond, and give the notices that the law asks for.
      - paragraph: 164.308(a)(7)(i)
        also: [CP-1, CP-2]
        kind: standard
        title: Contingency plan
        text: Plan for events that damage the systems which hold PHI.
      - paragraph: 164.308(a)(7)(ii)(A)
        also: [CP-6, CP-9, CP-9(1)]
        kind: required
        title: Data backup plan
        text: Keep exact copies of PHI that you can get back.
        offered: dwd makes and verifies backups (`dwctl backup`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(B)
        also: [CP-2, CP-6, CP-7, CP-8, CP-9, CP-10]
        kind: required
        title: Disaster recovery plan
        text: Be able to restore what was lost.
        offered: dwd rehearses restores and failovers, and measures them (`dwctl drill`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(C)
        also: [CP-2, CP-10]
        kind: required
        title: Emergency mode operation plan
        text: Keep PHI protected while you work in an emergency.
      - paragraph: 164.308(a)(7)(ii)(D)
        also: [CP-2, CP-3, CP-4]
        kind: addressable
        title: Testing and revision procedures
        text: Test the contingency plans now and then, and improve them.
        offered: dwd rehearses restores and failovers, and measures them (`dwctl drill`).
        evidence: [drills]
      - paragraph: 164.308(a)(7)(ii)(E)
        also: [CP-2, CP-2(8), RA-2, RA-2(1)]
        kind: addressable
        title: Applications and data criticality analysis
        text: Rank applications and data by how much you depend on them.
      - paragraph: 164.308(a)(8)
        also: [CA-1, CA-2, CA-6, CA-7, CA-8]
        kind: standard
        title: Evaluation
        text: Evaluate your safeguards at intervals and after changes.
        offered: The cluster tests its own checks. That is input for an evaluation.
        evidence: [self-tests, last-self-tests]
      - paragraph: 164.308(b)(1)
        also: [CA-3, PS-7, SA-9]
        kind: standard
        title: Business associate contracts and other arrangements
        text: Let others handle PHI only once they have promised to protect it.
      - paragraph: 164.308(b)(3)
        also: [CA-3, SA-4, SA-9]
        kind: required
        title: Written contract or other arrangement
        text: Have that promise in writing.

  - title: Physical safeguards (164.310)
    controls:
      - paragraph: 164.310(a)(1)
        also: [PE-1, PE-2, PE-3, PE-3(1), PE-4, PE-5]
        kind: standard
        title: Facility access controls
        text: Let only authorised people reach the machines and their rooms.
      - paragraph: 164.310(a)(2)(i)
        also: [CP-2, CP-6, CP-7, PE-2, PE-3, PE-17]
        kind: addressable
        title: Contingency operations
        text: Let those in who restore data in an emergency.
      - paragraph: 164.310(a)(2)(ii)
        also: [PE-1, PL-2]
        kind: addressable
        title: Facility security plan
        text: Protect premises and equipment from intruders, tampering and theft.
      - paragraph: 164.310(a)(2)(iii)
        also: [PE-1, PE-2, PE-3, PE-3(1), PE-6, PE-8]
        kind: addressable
        title: Access control and validation procedures
        text: Check who enters, by their role, and escort visitors.
      - paragraph: 164.310(a)(2)(iv)
        also: [MA-1, MA-2, MA-6]
        kind: addressable
        title: Maintenance records
        text: Record work on locks, doors and walls.
      - paragraph: 164.310(b)
        also: [AC-3, AC-4, AC-11, AC-12, AC-16, AC-17, AC-19, PE-3, PE-5, PL-4, PS-6]
        kind: standard
        title: Workstation use
        text: Say how and where workstations that reach PHI may be used.
      - paragraph: 164.310(c)
        also: [MP-2, MP-3, MP-4, PE-2, PE-3, PE-4, PE-5, PE-18]
        kind: standard
        title: Workstation security
        text: Keep strangers away from those workstations.
      - paragraph: 164.310(d)(1)
        also: [CM-8, MP-1, MP-2, MP-3, MP-4, MP-5, MP-6, PE-16, PE-20]
        kind: standard
        title: Device and media controls
        text: Control how hardware and media with PHI come, move and go.
      - paragraph: 164.310(d)(2)(i)
        also: [MP-6]
        kind: required
        title: Disposal
        text: Dispose of PHI and of its media safely.
        offered: dwd disposes of objects and gives a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: 164.310(d)(2)(ii)
        also: [MP-6]
        kind: required
        title: Media re-use
        text: Erase PHI from media before they are used again.
      - paragraph: 164.310(d)(2)(iii)
        also: [CM-8, MP-5, PE-16, PE-20, PS-6]
        kind: addressable
        title: Accountability
        text: Record where hardware and media go, and who answers for them.
      - paragraph: 164.310(d)(2)(iv)
        also: [CP-9, MP-4]
        kind: addressable
        title: Data backup and storage
        text: Copy PHI before equipment is moved, where that is needed.
        offered: dwd makes and verifies backups (`dwctl backup`).

  - title: Technical safeguards (164.312)
    controls:
      - paragraph: 164.312(a)(1)
        also: [AC-1, AC-3, AC-5, AC-6]
        kind: standard
        title: Access control
        text: Let only those people and programs reach PHI that were given the right.
        checks: [access.anonymous, access.least_privilege, access.purpose, access.minimum_necessary, data.egress]
        yours: Control access to the nodes' machines, and in the applications that read from dwd.
      - paragraph: 164.312(a)(2)(i)
        also: [AC-2, AC-3, IA-2, IA-3, IA-4, IA-8]
        kind: required
        title: Unique user identification
        text: Give each user an identity of their own, and track it.
        checks: [access.unique_user]
        yours: See that nobody passes a key on. dwd cannot tell who holds one.
      - paragraph: 164.312(a)(2)(ii)
        also: [AC-2, AC-3, CP-2]
        kind: required
        title: Emergency access procedure
        text: Provide a way to reach PHI in an emergency.
        checks: [access.break_glass]
        yours: Say what counts as an emergency, and review each use.
      - paragraph: 164.312(a)(2)(iii)
        also: [AC-12]
        kind: addressable
        title: Automatic logoff
        text: End a session that has been idle for a set time.
        checks: [access.logoff]
        yours: >-
          Lock workstations, and end the sessions of your applications. Signing in again takes only the key file or the
          token that the idle terminal has, so dwd records the return and does not authenticate the person anew.
      - paragraph: 164.312(a)(2)(iv)
        also: [SC-13]
        kind: addressable
        title: Encryption and decryption
        text: Encrypt stored PHI.
        checks: [rest.encryption]
        yours: Guard the nodes' key files. Keep PHI out of the names and tags of objects.
      - paragraph: 164.312(b)
        also: [AU-1, AU-2, AU-3, AU-4, AU-6, AU-7, AU-8]
        kind: standard
        title: Audit controls
        text: Record what is done in systems with PHI, and be able to examine it.
        checks: [audit.access, audit.retention, operations.changes]
        yours: Record what is done on the machines and in your applications.
      - paragraph: 164.312(c)(1)
        also: [CP-9, MP-2, MP-5, SC-8, SI-1, SI-7]
        kind: standard
        title: Integrity
        text: Protect PHI from being changed or destroyed wrongly.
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
        text: Make sure that whoever asks for PHI is who they say.
        checks: [access.anonymous, access.unique_user]
        yours: Establish a person's identity before you give them a key. dwd has no second factor.
      - paragraph: 164.312(e)(1)
        also: [SC-8]
        kind: standard
        title: Transmission security
        text: Protect PHI while it crosses a network.
        checks: [transit.tls, data.egress]
        yours: Protect the way from your applications to their users.
      - paragraph: 164.312(e)(2)(i)
        also: [SC-8, SI-7]
        kind: addressable
        title: Integrity controls
        text: Notice when PHI was changed on its way.
        checks: [transit.tls, data.validation]
        yours: Have your clients verify the cluster's certificate.
      - paragraph: 164.312(e)(2)(ii)
        also: [SC-8, SC-12, SC-13]
        kind: addressable
        title: Encryption
        text: Encrypt PHI on its way.
        checks: [transit.tls]
        yours: Provide and renew the certificates of the listeners.

  - title: Organizational requirements (164.314)
    controls:
      - paragraph: 164.314(a)(1)
        also: [PS-6, PS-7, SA-4, SA-9]
        kind: standard
        title: Business associate contracts or other arrangements
        text: Give agreements with business associates the content that follows.
      - paragraph: 164.314(a)(2)(i)
        also: [IR-6, PS-6, PS-7, SA-4, SA-9]
        kind: required
        title: Business associate contracts
        text: Bind associates to follow the rule, to bind their subcontractors, and to report incidents.
      - paragraph: 164.314(a)(2)(ii)
        also: [CA-3, PS-6, PS-7, SA-9]
        kind: required
        title: Other arrangements
        text: Another arrangement may take a contract's place where 164.504(e)(3) allows it.
      - paragraph: 164.314(a)(2)(iii)
        also: [IR-6, PS-6, PS-7, SA-4, SA-9]
        kind: required
        title: Business associate contracts with subcontractors
        text: Hold contracts with subcontractors to the same terms.
      - paragraph: 164.314(b)(1)
        also: [PL-2]
        kind: standard
        title: Requirements for group health plans
        text: Have the plan's documents bind its sponsor to protect PHI.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(i)
        also: [PL-2]
        kind: required
        title: Safeguards of the plan sponsor
        text: Bind the sponsor to keep up safeguards.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(ii)
        also: [PL-2]
        kind: required
        title: Adequate separation
        text: Bind the sponsor to secure the separation between itself and the plan.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(iii)
        also: [SA-9]
        kind: required
        title: Agents of the plan sponsor
        text: Bind the sponsor to hold its agents to the same protection.
        applies: You are a group health plan.
      - paragraph: 164.314(b)(2)(iv)
        also: [IR-6]
        kind: required
        title: Reports of the plan sponsor
        text: Bind the sponsor to report incidents to the plan.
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
        text: Keep policies, and records of what the rule has you do, in writing.
        checks: [operations.changes]
        yours: Write the policies, and keep the records of all that happens outside the cluster.
      - paragraph: 164.316(b)(2)(i)
        also: [SI-12]
        kind: required
        title: Time limit
        text: Keep that documentation for six years after it was made or last in force.
        checks: [audit.retention]
        yours: Keep your policies and your evidence packages as long.
      - paragraph: 164.316(b)(2)(ii)
        also: [AC-1, AT-1, AU-1, CA-1, CM-1, CP-1, IA-1, IR-1, MA-1, MP-1, PE-1, PL-1, PM-1, PS-1, PT-1, RA-1, SA-1,
          SC-1, SI-1, SR-1]
        kind: required
        title: Availability
        text: Let those read the documentation who have to follow it.
      - paragraph: 164.316(b)(2)(iii)
        also: [AC-1, AT-1, AU-1, CA-1, CM-1, CP-1, IA-1, IR-1, MA-1, MP-1, PE-1, PL-1, PM-1, PS-1, PT-1, RA-1, SA-1,
          SC-1, SI-1, SR-1]
        kind: required
        title: Updates
        text: Review the documentation at intervals, and bring it up to date.
