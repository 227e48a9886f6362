# All 93 controls of Annex A. Titles and texts are our own summaries, not ISO's words. `also` holds the numbers of the
# 2013 edition; a control without any is new in 2022.
standard: ISO/IEC 27001:2022, Annex A
other_numbering: Annex A of 2013
applies: The cluster is within the scope of your ISMS, and your risk treatment requires the control.
groups:

  - title: Organizational controls (A.5)
    controls:
      - paragraph: A.5.1
        also: [A.5.1.1, A.5.1.2]
        title: Security policies
        text: Management approves, communicates and reviews policies.
      - paragraph: A.5.2
        also: [A.6.1.1]
        title: Security responsibilities
        text: Security responsibilities are defined and assigned.
      - paragraph: A.5.3
        also: [A.6.1.2]
        title: Separation of duties
        text: No one has conflicting duties.
        offered: Operators have roles, and cannot approve their own runbook runs.
        evidence: [access-reviews]
      - paragraph: A.5.4
        also: [A.7.2.1]
        title: Manager responsibilities
        text: Managers require staff to follow the policies.
      - paragraph: A.5.5
        also: [A.6.1.3]
        title: Authorities
        text: You know which authorities to contact, and how.
      - paragraph: A.5.6
        also: [A.6.1.4]
        title: Expert groups
        text: You stay in touch with security communities.
      - paragraph: A.5.7
        title: Threat information
        text: You collect and analyze information about threats.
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
        text: Rules define how information and equipment can be used.
      - paragraph: A.5.11
        also: [A.8.1.4]
        title: Asset return
        text: Departing staff return the organization's assets.
      - paragraph: A.5.12
        also: [A.8.2.1]
        title: Information classification
        text: Information is classified by the protection it needs.
        offered: Buckets, prefixes and tags can be assigned a data class.
      - paragraph: A.5.13
        also: [A.8.2.2]
        title: Labels
        text: Information is labeled with its classification.
        offered: Buckets, prefixes and tags can be assigned a data class.
      - paragraph: A.5.14
        also: [A.13.2.1, A.13.2.2, A.13.2.3]
        title: Data transfer
        text: Rules and agreements protect information in transit.
        checks: [transit.tls]
        yours: Establish the agreements, and cover mail, paper and verbal transfer.
      - paragraph: A.5.15
        also: [A.9.1.1, A.9.1.2]
        title: Access rules
        text: All access is governed by rules based on business needs.
        checks: [access.anonymous, access.least_privilege]
        yours: Write the rules, and cover premises and networks.
      - paragraph: A.5.16
        also: [A.9.2.1]
        title: Identities
        text: Identities are managed throughout their lifecycle.
        checks: [access.review]
        yours: Approve new identities, and tie each to a person or a system.
      - paragraph: A.5.17
        also: [A.9.2.4, A.9.3.1, A.9.4.3]
        title: Credentials
        text: Credentials are issued and stored in a controlled way.
        offered: dwd generates keys and tokens, shows each once, and stores none in the clear.
      - paragraph: A.5.18
        also: [A.9.2.2, A.9.2.5, A.9.2.6]
        title: Permissions
        text: Access rights are granted, reviewed, changed and revoked according to policy.
        checks: [access.review, access.least_privilege]
        yours: Evaluate each entry in an access review, and revoke access when a person leaves.
      - paragraph: A.5.19
        also: [A.15.1.1]
        title: Supplier risk
        text: The risks of using suppliers are managed.
      - paragraph: A.5.20
        also: [A.15.1.2]
        title: Supplier contracts
        text: Contracts define each supplier's security obligations.
      - paragraph: A.5.21
        also: [A.15.1.3]
        title: Technology supply chain
        text: Risks in your technology supply chain are managed.
        offered: dwd scans its dependencies for known vulnerabilities (`dwctl security scan`).
        evidence: [sbom, scan]
      - paragraph: A.5.22
        also: [A.15.2.1, A.15.2.2]
        title: Supplier monitoring
        text: Suppliers' services and their changes are reviewed.
      - paragraph: A.5.23
        title: Cloud services
        text: Rules govern the selection, use and termination of cloud services.
      - paragraph: A.5.24
        also: [A.16.1.1]
        title: Preparing for incidents
        text: Incident roles and procedures are defined in advance.
      - paragraph: A.5.25
        also: [A.16.1.4]
        title: Event triage
        text: Events are assessed to decide whether they are incidents.
        checks: [operations.incidents]
        yours: Review alerts, and record each incident.
      - paragraph: A.5.26
        also: [A.16.1.5]
        title: Responding to incidents
        text: Incidents are handled according to documented procedures.
        checks: [operations.incidents]
        yours: Document the procedures and follow them.
      - paragraph: A.5.27
        also: [A.16.1.6]
        title: Learning from incidents
        text: Lessons from incidents are used to improve controls.
        checks: [operations.incidents]
        yours: Address the recorded cause.
      - paragraph: A.5.28
        also: [A.16.1.7]
        title: Evidence preservation
        text: Evidence of events is gathered and preserved.
        offered: The audit log and evidence packages are signed and can be verified offline.
        evidence: [incidents, admin-acts]
      - paragraph: A.5.29
        also: [A.17.1.1, A.17.1.2, A.17.1.3]
        title: Security in a crisis
        text: Security is maintained during a business disruption.
        checks: [continuity.drills]
        yours: Plan how people and premises stay secure in a crisis.
      - paragraph: A.5.30
        title: Recovery readiness
        text: Systems can recover as fast as the business requires, and recovery is tested.
        checks: [continuity.drills, operations.backups]
        yours: Derive recovery objectives from business needs.
      - paragraph: A.5.31
        also: [A.18.1.1, A.18.1.5]
        title: Laws and contracts
        text: Your legal and contractual obligations are identified.
      - paragraph: A.5.32
        also: [A.18.1.2]
        title: Intellectual property
        text: Licenses and third-party rights are respected.
        offered: dwd lists its software components.
        evidence: [sbom]
      - paragraph: A.5.33
        also: [A.18.1.3]
        title: Protecting records
        text: Records are protected from loss, falsification and unauthorized access.
        checks: [access.least_privilege, operations.backups]
        yours: Identify your records, and lock them for their required retention period.
      - paragraph: A.5.34
        also: [A.18.1.4]
        title: Personal data
        text: Personal data is protected as required by law.
      - paragraph: A.5.35
        also: [A.18.2.1]
        title: Independent review
        text: An independent party reviews your security periodically.
      - paragraph: A.5.36
        also: [A.18.2.2, A.18.2.3]
        title: Policy compliance
        text: You check that your policies are followed.
        offered: The cluster runs self-tests of its checks and stores the results.
        evidence: [self-tests, last-self-tests, check-history]
      - paragraph: A.5.37
        also: [A.12.1.1]
        title: Written procedures
        text: System operators have written procedures.
        offered: dwd includes runbooks and can run your own (`dwctl runbook`).

  - title: People controls (A.6)
    controls:
      - paragraph: A.6.1
        also: [A.7.1.1]
        title: Background checks
        text: Candidates are screened before they join.
      - paragraph: A.6.2
        also: [A.7.1.2]
        title: Terms of employment
        text: Contracts state each party's security responsibilities.
      - paragraph: A.6.3
        also: [A.7.2.2]
        title: Training
        text: Staff receive security training and regular updates.
      - paragraph: A.6.4
        also: [A.7.2.3]
        title: Discipline
        text: Policy violations have defined consequences.
      - paragraph: A.6.5
        also: [A.7.3.1]
        title: Duties after leaving
        text: Staff know which obligations continue after their employment ends.
      - paragraph: A.6.6
        also: [A.13.2.4]
        title: Confidentiality agreements
        text: Staff and partners sign confidentiality agreements.
      - paragraph: A.6.7
        also: [A.6.2.2]
        title: Remote work
        text: Information is protected when people work off the premises.
      - paragraph: A.6.8
        also: [A.16.1.2, A.16.1.3]
        title: Reporting events
        text: Staff can report security events promptly.

  - title: Physical controls (A.7)
    controls:
      - paragraph: A.7.1
        also: [A.11.1.1]
        title: Perimeters
        text: Areas that contain information have defined, protected perimeters.
      - paragraph: A.7.2
        also: [A.11.1.2, A.11.1.6]
        title: Entrances
        text: Entry to secure areas is controlled.
      - paragraph: A.7.3
        also: [A.11.1.3]
        title: Rooms
        text: Offices and rooms are built and kept secure.
      - paragraph: A.7.4
        title: Premises monitoring
        text: Intruders on the premises are detected.
      - paragraph: A.7.5
        also: [A.11.1.4]
        title: Environmental threats
        text: Sites are protected from natural and man-made threats.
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
        title: Equipment location
        text: Equipment is placed in secure locations.
      - paragraph: A.7.9
        also: [A.11.2.6]
        title: Off-site equipment
        text: Off-site equipment is protected.
      - paragraph: A.7.10
        also: [A.8.3.1, A.8.3.2, A.8.3.3, A.11.2.5]
        title: Media
        text: Media are controlled from purchase to disposal.
      - paragraph: A.7.11
        also: [A.11.2.2]
        title: Power and cooling
        text: Systems tolerate failures of power and other utilities.
      - paragraph: A.7.12
        also: [A.11.2.3]
        title: Cables
        text: Cables are protected from interception and damage.
      - paragraph: A.7.13
        also: [A.11.2.4]
        title: Maintenance
        text: Equipment is maintained properly.
      - paragraph: A.7.14
        also: [A.11.2.7]
        title: Retiring equipment
        text: Data is erased before equipment is discarded or reused.

  - title: Technological controls (A.8)
    controls:
      - paragraph: A.8.1
        also: [A.6.2.1, A.11.2.8]
        title: User devices
        text: Information on laptops and phones is protected.
      - paragraph: A.8.2
        also: [A.9.2.3]
        title: Privileged access
        text: Privileged access is restricted and managed.
        checks: [access.review, operations.changes]
        yours: Limit the number of admins, and control root access to the nodes.
      - paragraph: A.8.3
        also: [A.9.4.1]
        title: Restricting access
        text: Systems enforce the access rules.
        checks: [access.anonymous, access.least_privilege]
        yours: Write bucket policies, and restrict access in your applications.
      - paragraph: A.8.4
        also: [A.9.4.5]
        title: Source code
        text: Access to source code and build tools is managed.
      - paragraph: A.8.5
        also: [A.9.4.2]
        title: Authentication
        text: Authentication strength matches the sensitivity of the information.
        checks: [access.anonymous, transit.tls]
        yours: Give operators a second factor where you need one. Access keys have none.
        evidence: [sign-ins, second-factors, lockouts]
      - paragraph: A.8.6
        also: [A.12.1.3]
        title: Capacity
        text: Resource use is monitored, and capacity is adjusted to match.
        offered: dwd forecasts its capacity, and alerts before it runs out.
      - paragraph: A.8.7
        also: [A.12.2.1]
        title: Malware
        text: Systems and users are protected from malware.
      - paragraph: A.8.8
        also: [A.12.6.1, A.18.2.3]
        title: Vulnerabilities
        text: Known vulnerabilities are identified, evaluated and addressed.
        offered: dwd scans its dependencies for known vulnerabilities (`dwctl security scan`).
        evidence: [scan, sbom]
      - paragraph: A.8.9
        title: Configuration
        text: Configurations are defined, documented and monitored.
        checks: [operations.changes]
        yours: Define the baseline, including the nodes' configuration files and hosts.
      - paragraph: A.8.10
        title: Deletion
        text: Information that is no longer needed is deleted.
        offered: dwd disposes of objects and issues a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: A.8.11
        title: Masking
        text: Sensitive data is masked where it does not need to be visible.
      - paragraph: A.8.12
        title: Data leaks
        text: Measures are in place to prevent leaks of sensitive data.
        checks: [access.anonymous]
        yours: Monitor what authorized users do with the data they read.
      - paragraph: A.8.13
        also: [A.12.3.1]
        title: Backups
        text: Backups are kept and tested.
        checks: [operations.backups]
        yours: Choose the backup scope and destination, and protect the keys.
      - paragraph: A.8.14
        also: [A.17.2.1]
        title: Redundancy
        text: Systems have enough redundancy to stay available.
        offered: dwd reports which failures the cluster tolerates (`dwctl topology goals`).
        evidence: [drills]
      - paragraph: A.8.15
        also: [A.12.4.1, A.12.4.2, A.12.4.3]
        title: Logs
        text: Logs are written, protected and analyzed.
        checks: [operations.changes]
        yours: Enable object auditing where you need it, and analyze the audit log.
        evidence: [refusals, sign-ins]
      - paragraph: A.8.16
        title: Monitoring
        text: Anomalous behavior is detected and investigated.
        offered: >-
          dwd detects attacks on its APIs and raises alerts (`dwctl security`). By default, failed sign-ins lock out
          only keys with a chosen secret. Turn on `security.strict_lockout` to include generated keys and tokens.
        evidence: [lockouts]
      - paragraph: A.8.17
        also: [A.12.4.4]
        title: Clocks
        text: All clocks are synchronized to an approved time source.
        offered: dwd detects clock skew between nodes. It does not set clocks.
      - paragraph: A.8.18
        also: [A.9.4.4]
        title: Privileged tools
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
        text: Security requirements for network services are agreed and monitored.
      - paragraph: A.8.22
        also: [A.13.1.3]
        title: Network segmentation
        text: Networks separate groups of systems and users.
      - paragraph: A.8.23
        title: Website filtering
        text: Access to harmful sites is limited.
      - paragraph: A.8.24
        also: [A.10.1.1, A.10.1.2]
        title: Cryptography
        text: Rules define which cryptography is used and how keys are managed.
        checks: [crypto.algorithms, crypto.key_age, transit.tls]
        yours: Decide what to encrypt, rotate keys, and protect the nodes' key files.
      - paragraph: A.8.25
        also: [A.14.2.1]
        title: Secure development
        text: Development follows security rules.
      - paragraph: A.8.26
        also: [A.14.1.2, A.14.1.3]
        title: Application requirements
        text: Security is specified before applications are built or bought.
      - paragraph: A.8.27
        also: [A.14.2.5]
        title: Secure design
        text: System design follows documented security principles.
      - paragraph: A.8.28
        title: Secure code
        text: Code follows secure coding principles.
      - paragraph: A.8.29
        also: [A.14.2.8, A.14.2.9]
        title: Security tests
        text: Security is tested before software is accepted.
      - paragraph: A.8.30
        also: [A.14.2.7]
        title: Contracted development
        text: Development that is contracted out is directed and reviewed.
      - paragraph: A.8.31
        also: [A.12.1.4, A.14.2.6]
        title: Separate environments
        text: Development, test and production environments are separated.
      - paragraph: A.8.32
        also: [A.12.1.2, A.14.2.2, A.14.2.3, A.14.2.4]
        title: Changes
        text: Changes to systems follow a procedure.
        checks: [operations.changes]
        yours: Approve and test changes. dwd records who changed what.
      - paragraph: A.8.33
        also: [A.14.3.1]
        title: Test data
        text: Test data is carefully selected and protected.
      - paragraph: A.8.34
        also: [A.12.7.1]
        title: Safe audit testing
        text: Audit tests on production systems are planned and agreed.
        offered: The auditor role cannot make changes or read objects.
