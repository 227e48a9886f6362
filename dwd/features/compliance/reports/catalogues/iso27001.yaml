# All 93 controls of Annex A. Titles and texts are our own summaries, not ISO's words. `also` holds the numbers of the
# 2013 edition; a control without any is new in 2022.
standard: ISO/IEC 27001:2022, Annex A
other_numbering: Annex A of 2013
applies: The cluster is within the scope of your ISMS, and your treatment of risks calls for the control.
groups:

  - title: Organisational controls (A.5)
    controls:
      - paragraph: A.5.1
        also: [A.5.1.1, A.5.1.2]
        title: Security policies
        text: Management approves policies, makes them known and reviews them.
      - paragraph: A.5.2
        also: [A.6.1.1]
        title: Who answers for what
        text: Duties in security are defined and given to people.
      - paragraph: A.5.3
        also: [A.6.1.2]
        title: Duties kept apart
        text: Nobody holds duties that conflict.
        offered: Operators have roles, and nobody approves their own run of a runbook.
        evidence: [access-reviews]
      - paragraph: A.5.4
        also: [A.7.2.1]
        title: Duties of managers
        text: Managers insist that staff follow the policies.
      - paragraph: A.5.5
        also: [A.6.1.3]
        title: Authorities
        text: You know which authorities to call, and how.
      - paragraph: A.5.6
        also: [A.6.1.4]
        title: Expert groups
        text: You stay in touch with security communities.
      - paragraph: A.5.7
        title: Knowledge of threats
        text: You gather and weigh news about threats.
      - paragraph: A.5.8
        also: [A.6.1.5, A.14.1.1]
        title: Security in projects
        text: Every project takes security into account.
      - paragraph: A.5.9
        also: [A.8.1.1, A.8.1.2]
        title: Inventory
        text: Information and equipment are listed with their owners.
        offered: dwd lists its buckets with their owners, and its nodes, devices and software.
        evidence: [sbom]
      - paragraph: A.5.10
        also: [A.8.1.3, A.8.2.3]
        title: Acceptable use
        text: Rules say how information and equipment may be used.
      - paragraph: A.5.11
        also: [A.8.1.4]
        title: Giving things back
        text: Those who leave return what they were lent.
      - paragraph: A.5.12
        also: [A.8.2.1]
        title: Classes of information
        text: Information is sorted by how much protection it needs.
        offered: Buckets, prefixes and tags can be given a class.
      - paragraph: A.5.13
        also: [A.8.2.2]
        title: Labels
        text: Information shows its class.
        offered: Buckets, prefixes and tags can be given a class.
      - paragraph: A.5.14
        also: [A.13.2.1, A.13.2.2, A.13.2.3]
        title: Passing information on
        text: Rules and agreements protect information that is sent.
        checks: [transit.tls]
        yours: Make the agreements, and cover mail, paper and speech.
      - paragraph: A.5.15
        also: [A.9.1.1, A.9.1.2]
        title: Rules of access
        text: Rules that follow the needs of the business govern all access.
        checks: [access.anonymous, access.least_privilege]
        yours: Write the rules, and cover premises and networks.
      - paragraph: A.5.16
        also: [A.9.2.1]
        title: Identities
        text: Identities are managed from their creation to their end.
        checks: [access.review]
        yours: Approve new identities, and tie each to a person or a system.
      - paragraph: A.5.17
        also: [A.9.2.4, A.9.3.1, A.9.4.3]
        title: Secrets for signing in
        text: Secrets are handed out and kept in a controlled way.
        offered: dwd generates keys and tokens, shows each once, and stores none in the clear.
      - paragraph: A.5.18
        also: [A.9.2.2, A.9.2.5, A.9.2.6]
        title: Rights
        text: Rights are given, reviewed, changed and taken away by the rules.
        checks: [access.review, access.least_privilege]
        yours: Judge each line of a review, and revoke access when somebody leaves.
      - paragraph: A.5.19
        also: [A.15.1.1]
        title: Risks of suppliers
        text: The risks of using suppliers are managed.
      - paragraph: A.5.20
        also: [A.15.1.2]
        title: Contracts with suppliers
        text: Contracts say what security a supplier owes.
      - paragraph: A.5.21
        also: [A.15.1.3]
        title: Supply chain of technology
        text: The risks in what your technology is made of are managed.
        offered: dwd scans its own dependencies for advisories (`dwctl security scan`).
        evidence: [sbom, scan]
      - paragraph: A.5.22
        also: [A.15.2.1, A.15.2.2]
        title: Watching suppliers
        text: Suppliers' services and their changes are reviewed.
      - paragraph: A.5.23
        title: Cloud services
        text: Choosing, using and leaving cloud services follows rules.
      - paragraph: A.5.24
        also: [A.16.1.1]
        title: Preparing for incidents
        text: Roles and steps for incidents are settled beforehand.
      - paragraph: A.5.25
        also: [A.16.1.4]
        title: Judging events
        text: Somebody decides which events are incidents.
        checks: [operations.incidents]
        yours: Examine alerts, and open an incident when there is one.
      - paragraph: A.5.26
        also: [A.16.1.5]
        title: Responding to incidents
        text: Incidents are handled as the written steps say.
        checks: [operations.incidents]
        yours: Write the steps and follow them.
      - paragraph: A.5.27
        also: [A.16.1.6]
        title: Learning from incidents
        text: What an incident taught improves the controls.
        checks: [operations.incidents]
        yours: Act on the cause that was recorded.
      - paragraph: A.5.28
        also: [A.16.1.7]
        title: Keeping evidence
        text: Evidence of events is gathered and preserved.
        offered: The audit trail and evidence packages are signed, and can be verified offline.
        evidence: [incidents, admin-acts]
      - paragraph: A.5.29
        also: [A.17.1.1, A.17.1.2, A.17.1.3]
        title: Security in a crisis
        text: Security holds while the business is disrupted.
        checks: [continuity.drills]
        yours: Plan how people and premises stay secure in a crisis.
      - paragraph: A.5.30
        title: Technology that is ready
        text: Technology can recover as fast as the business needs, and that is tested.
        checks: [continuity.drills, operations.backups]
        yours: Derive the objectives for recovery from the business.
      - paragraph: A.5.31
        also: [A.18.1.1, A.18.1.5]
        title: Laws and contracts
        text: You know what laws and contracts ask of you.
      - paragraph: A.5.32
        also: [A.18.1.2]
        title: Intellectual property
        text: Licences and the rights of others are respected.
        offered: dwd lists the software that it is made of.
        evidence: [sbom]
      - paragraph: A.5.33
        also: [A.18.1.3]
        title: Protecting records
        text: Records are safe from loss, forgery and prying.
        checks: [access.least_privilege, operations.backups]
        yours: Say which records there are, and lock them for as long as they must stay.
      - paragraph: A.5.34
        also: [A.18.1.4]
        title: Personal data
        text: Personal data is protected as the law asks.
      - paragraph: A.5.35
        also: [A.18.2.1]
        title: Independent review
        text: Somebody independent reviews your security at intervals.
      - paragraph: A.5.36
        also: [A.18.2.2, A.18.2.3]
        title: Following your own rules
        text: You check that your policies are followed.
        offered: The cluster tests its own checks, and keeps the results.
        evidence: [self-tests, last-self-tests, check-history]
      - paragraph: A.5.37
        also: [A.12.1.1]
        title: Written procedures
        text: Those who operate systems have written procedures.
        offered: dwd ships runbooks, and runs yours (`dwctl runbook`).

  - title: People controls (A.6)
    controls:
      - paragraph: A.6.1
        also: [A.7.1.1]
        title: Background checks
        text: Candidates are checked before they join.
      - paragraph: A.6.2
        also: [A.7.1.2]
        title: Terms of employment
        text: Contracts state each side's duties in security.
      - paragraph: A.6.3
        also: [A.7.2.2]
        title: Training
        text: Staff are taught security, and kept up to date.
      - paragraph: A.6.4
        also: [A.7.2.3]
        title: Discipline
        text: Breaking the policies has known consequences.
      - paragraph: A.6.5
        also: [A.7.3.1]
        title: Duties after leaving
        text: People know which duties outlast their job.
      - paragraph: A.6.6
        also: [A.13.2.4]
        title: Promises of secrecy
        text: Staff and partners sign agreements of confidentiality.
      - paragraph: A.6.7
        also: [A.6.2.2]
        title: Work from elsewhere
        text: Information is protected when people work off the premises.
      - paragraph: A.6.8
        also: [A.16.1.2, A.16.1.3]
        title: Reporting events
        text: Staff have a quick way to report what they notice.

  - title: Physical controls (A.7)
    controls:
      - paragraph: A.7.1
        also: [A.11.1.1]
        title: Perimeters
        text: Areas with information have defined, guarded borders.
      - paragraph: A.7.2
        also: [A.11.1.2, A.11.1.6]
        title: Entrances
        text: Entry to secure areas is controlled.
      - paragraph: A.7.3
        also: [A.11.1.3]
        title: Rooms
        text: Offices and rooms are built and kept secure.
      - paragraph: A.7.4
        title: Watching the premises
        text: Intruders on the premises are noticed.
      - paragraph: A.7.5
        also: [A.11.1.4]
        title: Fire, water and the like
        text: Sites are protected from natural and man-made harm.
      - paragraph: A.7.6
        also: [A.11.1.5]
        title: Work in secure areas
        text: Rules govern work in secure areas.
      - paragraph: A.7.7
        also: [A.11.2.9]
        title: Desks and screens
        text: Nothing sensitive is left on desks or screens.
      - paragraph: A.7.8
        also: [A.11.2.1]
        title: Placing equipment
        text: Equipment stands where it is safe.
      - paragraph: A.7.9
        also: [A.11.2.6]
        title: Equipment elsewhere
        text: Equipment is protected off the premises too.
      - paragraph: A.7.10
        also: [A.8.3.1, A.8.3.2, A.8.3.3, A.11.2.5]
        title: Media
        text: Media are controlled from purchase to disposal.
      - paragraph: A.7.11
        also: [A.11.2.2]
        title: Power and cooling
        text: Systems survive failures of power and other supplies.
      - paragraph: A.7.12
        also: [A.11.2.3]
        title: Cables
        text: Cables are safe from tapping and damage.
      - paragraph: A.7.13
        also: [A.11.2.4]
        title: Upkeep of equipment
        text: Equipment is maintained properly.
      - paragraph: A.7.14
        also: [A.11.2.7]
        title: Retiring equipment
        text: Data is erased before equipment is thrown away or used again.

  - title: Technological controls (A.8)
    controls:
      - paragraph: A.8.1
        also: [A.6.2.1, A.11.2.8]
        title: Users' devices
        text: Information on laptops and phones is protected.
      - paragraph: A.8.2
        also: [A.9.2.3]
        title: Privileged access
        text: Few people have privileged rights, and those are managed.
        checks: [access.review, operations.changes]
        yours: Keep admins few, and control who is root on the nodes.
      - paragraph: A.8.3
        also: [A.9.4.1]
        title: Restricting access
        text: Systems enforce the rules of access.
        checks: [access.anonymous, access.least_privilege]
        yours: Write the policies of buckets, and restrict your applications.
      - paragraph: A.8.4
        also: [A.9.4.5]
        title: Source code
        text: Access to code and to the tools that build it is managed.
      - paragraph: A.8.5
        also: [A.9.4.2]
        title: Signing in
        text: Authentication is as strong as the information calls for.
        checks: [access.anonymous, transit.tls]
        yours: Add a second factor where you need one. dwd has none.
        evidence: [sign-ins, lockouts]
      - paragraph: A.8.6
        also: [A.12.1.3]
        title: Capacity
        text: Use of resources is watched, and capacity follows it.
        offered: dwd forecasts its capacity, and alerts before it runs out.
      - paragraph: A.8.7
        also: [A.12.2.1]
        title: Malware
        text: Systems and users are protected from malware.
      - paragraph: A.8.8
        also: [A.12.6.1, A.18.2.3]
        title: Vulnerabilities
        text: Known vulnerabilities are found, weighed and treated.
        offered: dwd scans its own dependencies for advisories (`dwctl security scan`).
        evidence: [scan, sbom]
      - paragraph: A.8.9
        title: Configuration
        text: Configurations are defined, recorded and watched.
        checks: [operations.changes]
        yours: Define the baseline, and cover the nodes' own files and machines.
      - paragraph: A.8.10
        title: Deleting
        text: Information that is no longer needed is deleted.
        offered: dwd disposes of objects and gives a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: A.8.11
        title: Masking
        text: Sensitive data is masked where it need not be seen.
      - paragraph: A.8.12
        title: Leaks
        text: Measures keep sensitive data from leaking.
        checks: [access.anonymous]
        yours: Watch what authorised users do with what they read.
      - paragraph: A.8.13
        also: [A.12.3.1]
        title: Backups
        text: Backups are kept and tested.
        checks: [operations.backups]
        yours: Choose what is backed up and where to, and guard the keys.
      - paragraph: A.8.14
        also: [A.17.2.1]
        title: Redundancy
        text: Systems have enough spare parts to stay available.
        offered: dwd tells which losses the cluster survives (`dwctl topology goals`).
        evidence: [drills]
      - paragraph: A.8.15
        also: [A.12.4.1, A.12.4.2, A.12.4.3]
        title: Logs
        text: Logs are written, protected and analysed.
        checks: [operations.changes]
        yours: Turn on the audit of objects where you need it, and analyse the trail.
        evidence: [refusals, sign-ins]
      - paragraph: A.8.16
        title: Monitoring
        text: Odd behaviour is noticed and looked into.
        offered: dwd watches for attacks at its doors, and locks attackers out (`dwctl security`).
        evidence: [lockouts]
      - paragraph: A.8.17
        also: [A.12.4.4]
        title: Clocks
        text: All clocks follow an approved source of time.
        offered: dwd notices a node whose clock is wrong. It sets no clocks.
      - paragraph: A.8.18
        also: [A.9.4.4]
        title: Powerful tools
        text: Tools that can bypass controls are tightly restricted.
      - paragraph: A.8.19
        also: [A.12.5.1, A.12.6.2]
        title: Installing software
        text: Software reaches production in a controlled way.
      - paragraph: A.8.20
        also: [A.13.1.1]
        title: Networks
        text: Networks and their devices are secured and managed.
        checks: [transit.tls]
        yours: Secure the network itself.
      - paragraph: A.8.21
        also: [A.13.1.2]
        title: Network services
        text: The security of network services is agreed and watched.
      - paragraph: A.8.22
        also: [A.13.1.3]
        title: Separate networks
        text: Networks keep groups of systems and users apart.
      - paragraph: A.8.23
        title: Filtering the web
        text: Access to harmful sites is limited.
      - paragraph: A.8.24
        also: [A.10.1.1, A.10.1.2]
        title: Cryptography
        text: Rules say which cryptography is used, and how keys are managed.
        checks: [crypto.algorithms, crypto.key_age, transit.tls]
        yours: Decide what is encrypted, rotate keys, and guard the nodes' key files.
      - paragraph: A.8.25
        also: [A.14.2.1]
        title: Secure development
        text: Development follows rules of security.
      - paragraph: A.8.26
        also: [A.14.1.2, A.14.1.3]
        title: Requirements of applications
        text: Security is specified before applications are built or bought.
      - paragraph: A.8.27
        also: [A.14.2.5]
        title: Secure design
        text: Systems are designed by written principles of security.
      - paragraph: A.8.28
        title: Secure code
        text: Code is written by principles of security.
      - paragraph: A.8.29
        also: [A.14.2.8, A.14.2.9]
        title: Security tests
        text: Security is tested before software is accepted.
      - paragraph: A.8.30
        also: [A.14.2.7]
        title: Development by others
        text: Development that is contracted out is directed and reviewed.
      - paragraph: A.8.31
        also: [A.12.1.4, A.14.2.6]
        title: Separate environments
        text: Development, test and production are kept apart.
      - paragraph: A.8.32
        also: [A.12.1.2, A.14.2.2, A.14.2.3, A.14.2.4]
        title: Changes
        text: Changes to systems follow a procedure.
        checks: [operations.changes]
        yours: Approve and test changes. dwd records who changed what.
      - paragraph: A.8.33
        also: [A.14.3.1]
        title: Test data
        text: Data for tests is chosen and protected with care.
      - paragraph: A.8.34
        also: [A.12.7.1]
        title: Audits that do no harm
        text: Tests by auditors on live systems are planned and agreed.
        offered: The role auditor changes nothing, and reads no objects.
