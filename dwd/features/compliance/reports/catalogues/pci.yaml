# Every section of the twelve requirements, without the appendices. A section is split into its requirements where
# dwd's share differs among them. Titles and texts are our own summaries, not the PCI SSC's words.
standard: PCI-DSS 4.0.1, requirements 1 to 12
other_numbering: ""
applies: The cluster stores account data, or can affect its security.
groups:

  - title: 1. Network security
    controls:
      - paragraph: "1.1"
        title: Rules and roles
        text: Procedures and responsibilities for network security are documented and known.
      - paragraph: "1.2"
        title: Firewalls
        text: Firewalls and similar controls are configured and maintained.
      - paragraph: "1.3"
        title: Traffic restrictions
        text: Only necessary traffic enters and leaves the cardholder data environment.
      - paragraph: "1.4"
        title: Untrusted networks
        text: Connections from untrusted networks are controlled.
      - paragraph: "1.5"
        title: Dual-connected devices
        text: Devices that also connect to untrusted networks are secured.

  - title: 2. Secure configuration
    controls:
      - paragraph: "2.1"
        title: Rules and roles
        text: Procedures and responsibilities for configuration are documented and known.
      - paragraph: "2.2"
        title: Hardened systems
        text: Systems follow a hardened configuration, and are administered over encrypted connections.
        checks: [operations.changes, transit.tls]
        yours: Define the baseline, and harden the node hosts.
      - paragraph: "2.3"
        title: Wireless
        text: Wireless networks are configured securely.

  - title: 3. Stored account data
    controls:
      - paragraph: "3.1"
        title: Rules and roles
        text: Procedures and responsibilities for stored account data are documented and known.
      - paragraph: "3.2"
        title: Data minimization
        text: Account data is kept only where and while it is needed.
        checks: [pan.detection]
        yours: Set retention periods, dispose of data, and act on detections.
        evidence: [disposals]
      - paragraph: "3.3"
        title: Authentication data
        text: Track data, verification codes and PINs are not kept after authorization.
      - paragraph: 3.4.1
        title: Masked card numbers
        text: Card numbers are masked when displayed.
        checks: [pan.masking]
        yours: Mask them in your applications. dwd returns objects as they were written.
      - paragraph: 3.4.2
        title: Copy restrictions
        text: Remote users cannot copy card numbers elsewhere without authorization.
        checks: [data.egress]
        yours: Control what users do with the data they read.
      - paragraph: "3.5"
        title: Unreadable card numbers
        text: Stored card numbers cannot be read.
        checks: [rest.encryption]
        yours: Ask your assessor whether storage-level encryption is sufficient under 3.5.1.2.
      - paragraph: "3.6"
        title: Protecting keys
        text: The keys that encrypt stored account data are protected.
        offered: dwd wraps object keys with bucket keys, and bucket keys with the cluster keyring.
      - paragraph: "3.7"
        title: Key lifecycle
        text: Keys are generated, rotated and retired according to a procedure.
        offered: dwd rotates its keyring (`dwctl keyring rotate`).
        evidence: [admin-acts]

  - title: 4. Transmission
    controls:
      - paragraph: "4.1"
        title: Rules and roles
        text: Procedures and responsibilities for transmission are documented and known.
      - paragraph: 4.2.1
        title: Strong encryption in transit
        text: Card numbers cross public networks only under strong cryptography.
        checks: [transit.tls, data.egress]
        yours: Provide trusted certificates, and keep an inventory of them.
      - paragraph: 4.2.2
        title: Email and chat
        text: Card numbers in messages are encrypted.

  - title: 5. Malware
    controls:
      - paragraph: "5.1"
        title: Rules and roles
        text: Procedures and responsibilities for malware defense are documented and known.
      - paragraph: "5.2"
        title: Malware prevention
        text: Malware is prevented, or detected and removed.
      - paragraph: "5.3"
        title: Active defenses
        text: Anti-malware defenses are active, up to date and monitored.
      - paragraph: "5.4"
        title: Phishing
        text: Users are protected from phishing.

  - title: 6. Secure systems and software
    controls:
      - paragraph: "6.1"
        title: Rules and roles
        text: Procedures and responsibilities for secure software are documented and known.
      - paragraph: "6.2"
        title: Custom software
        text: Your own software is developed securely.
      - paragraph: "6.3"
        title: Vulnerabilities
        text: Software is inventoried, and its vulnerabilities are identified, ranked and patched.
        offered: dwd scans its dependencies for known vulnerabilities (`dwctl security scan`).
        evidence: [scan, sbom]
      - paragraph: "6.4"
        title: Public web applications
        text: Public-facing web applications are protected.
      - paragraph: "6.5"
        title: Changes
        text: Changes to systems follow a secure procedure.
        checks: [operations.changes]
        yours: Approve and test changes, and keep test systems separate.

  - title: 7. Need to know
    controls:
      - paragraph: "7.1"
        title: Rules and roles
        text: Procedures and responsibilities for access are documented and known.
      - paragraph: 7.2.1
        title: Access model
        text: An access model defines the access that each role needs.
      - paragraph: 7.2.2
        title: Least privilege
        text: Users get only the privileges that their job requires.
        checks: [access.least_privilege]
        yours: Write bucket policies.
      - paragraph: 7.2.3
        title: Approval
        text: Authorized personnel approve privileges.
      - paragraph: 7.2.4
        title: User reviews
        text: Users and their rights are reviewed at least twice a year.
        checks: [access.review]
        yours: Evaluate each entry in an access review.
      - paragraph: 7.2.5
        title: Application accounts
        text: Application accounts have minimal privileges and are also reviewed.
        checks: [access.least_privilege, access.review]
        yours: Give each application its own account.
      - paragraph: 7.2.6
        title: Card data queries
        text: Only administrators query stored card data directly.
      - paragraph: "7.3"
        title: Deny by default
        text: An access control system enforces privileges and denies access by default.
        checks: [access.anonymous, access.least_privilege]
        yours: Do the same on the node hosts.

  - title: 8. Identity and authentication
    controls:
      - paragraph: "8.1"
        title: Rules and roles
        text: Procedures and responsibilities for identities are documented and known.
      - paragraph: 8.2.1
        title: Unique identity
        text: Each user has a unique identity.
        checks: [access.unique_user]
        yours: Verify a person's identity before you issue a key.
      - paragraph: 8.2.2
        title: No shared accounts
        text: Shared accounts are used only as a documented exception.
        checks: [access.unique_user]
        yours: Ensure that keys are not shared.
      - paragraph: 8.2.3
        title: Credentials per customer
        text: A provider uses different credentials for each customer.
        applies: You are a service provider with remote access to customers.
      - paragraph: 8.2.4
        title: Account changes
        text: Accounts are added, changed and removed only with approval.
        checks: [operations.changes]
        yours: Approve the changes. dwd records who made them.
      - paragraph: 8.2.5
        title: Departed users
        text: Access is revoked immediately when a user leaves.
      - paragraph: 8.2.6
        title: Unused accounts
        text: Accounts that were unused for 90 days are disabled.
        offered: Access that is not attested in a review expires. dwd does not disable accounts for inactivity.
        evidence: [access-reviews]
      - paragraph: 8.2.7
        title: Third-party accounts
        text: Third parties have remote access only while they need it, and are monitored.
      - paragraph: 8.2.8
        title: Idle sessions
        text: A session that was idle for 15 minutes needs a new sign-in.
        checks: [access.logoff]
        yours: >-
          Lock workstations, and expire sessions in your applications. Give every operator a second factor. Without one,
          signing in again needs only the key file or token on the idle terminal.
      - paragraph: "8.3"
        title: Strong authentication
        text: All users authenticate, secrets are encrypted in transit, and repeated failures lock an account.
        checks: [access.anonymous, access.lockout, transit.tls]
        yours: Verify a person's identity before you replace their key, and train users to protect their keys.
      - paragraph: "8.4"
        title: Multi-factor authentication
        text: Access to the environment needs more than one factor.
        offered: Operators can enroll a TOTP, and a provider can be required to report a second factor. Keys have none.
        evidence: [second-factors]
      - paragraph: "8.5"
        title: Secure multi-factor systems
        text: Multi-factor authentication cannot be bypassed or replayed.
      - paragraph: "8.6"
        title: Application secrets
        text: Application secrets are not used by people, are not hard-coded, and are rotated periodically.

  - title: 9. Physical access
    controls:
      - paragraph: "9.1"
        title: Rules and roles
        text: Procedures and responsibilities for physical access are documented and known.
      - paragraph: "9.2"
        title: Entry
        text: Entry to rooms with card data is controlled.
      - paragraph: "9.3"
        title: Staff and visitors
        text: Staff and visitors are authorized and tracked.
      - paragraph: "9.4"
        title: Media
        text: Media with card data are stored, sent and destroyed securely.
        offered: dwd disposes of objects and issues a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: "9.5"
        title: Card terminals
        text: Card terminals are protected from tampering.

  - title: 10. Logging and monitoring
    controls:
      - paragraph: "10.1"
        title: Rules and roles
        text: Procedures and responsibilities for logging are documented and known.
      - paragraph: "10.2"
        title: What is logged
        text: Logs record access to card data, administrator actions and denied requests.
        checks: [audit.access, operations.changes]
        yours: Log the same events on the hosts and in your applications.
        evidence: [refusals, sign-ins]
      - paragraph: "10.3"
        title: Protected logs
        text: Access to logs is restricted, and they cannot be changed or destroyed undetected.
        checks: [audit.retention]
        yours: Anchor the audit log outside the cluster, and verify it periodically.
      - paragraph: "10.4"
        title: Log review
        text: Logs are reviewed daily with automated tools, and anomalies are investigated.
        offered: dwd detects attacks on its APIs and locks attackers out (`dwctl security`).
        evidence: [lockouts]
      - paragraph: "10.5"
        title: Log retention
        text: Logs are retained for a year, and the last three months are immediately available.
        checks: [audit.retention]
        yours: Retain the logs of other systems for the same period.
      - paragraph: "10.6"
        title: Clocks
        text: All systems have the same, correct time.
        offered: dwd detects clock skew between nodes. It does not set clocks.
      - paragraph: "10.7"
        title: Control failures
        text: Failures of security controls are detected and fixed promptly.
        offered: A violated check raises an alert.
        evidence: [check-history]

  - title: 11. Testing
    controls:
      - paragraph: "11.1"
        title: Rules and roles
        text: Procedures and responsibilities for testing are documented and known.
      - paragraph: "11.2"
        title: Rogue wireless
        text: Unauthorized access points are detected.
      - paragraph: "11.3"
        title: Scans
        text: Systems are scanned for vulnerabilities internally and externally.
        offered: dwd scans its dependencies for known vulnerabilities (`dwctl security scan`).
        evidence: [scan]
      - paragraph: "11.4"
        title: Penetration tests
        text: Penetration tests are performed periodically.
      - paragraph: "11.5"
        title: Intrusions
        text: Intrusions and unexpected file changes are detected.
        offered: dwd detects attacks on its APIs and locks attackers out (`dwctl security`).
        evidence: [lockouts]
      - paragraph: "11.6"
        title: Payment pages
        text: Tampering with payment pages is detected.

  - title: 12. Policies and programs
    controls:
      - paragraph: "12.1"
        title: Security policy
        text: A current security policy exists and is known to staff.
      - paragraph: "12.2"
        title: Acceptable use
        text: Rules define how technology can be used.
      - paragraph: "12.3"
        title: Risks
        text: Risks to the environment are analyzed and managed.
      - paragraph: "12.4"
        title: Managing compliance
        text: Responsibility for compliance is assigned, and compliance is reviewed.
      - paragraph: "12.5"
        title: Scope
        text: The scope is documented and confirmed.
      - paragraph: "12.6"
        title: Awareness
        text: Staff receive ongoing security training.
      - paragraph: "12.7"
        title: Screening
        text: Staff are screened before they are hired.
      - paragraph: "12.8"
        title: Providers
        text: The risks of service providers are managed.
      - paragraph: "12.9"
        title: Duties to customers
        text: A provider supports its customers' compliance.
        applies: You are a service provider.
      - paragraph: "12.10"
        title: Incidents
        text: Incidents get an immediate response, including card numbers found in unexpected locations.
        checks: [operations.incidents, pan.detection]
        yours: Write and test the plan, and have staff on call at all times.
