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
        text: Procedures and duties for network security are written down and known.
      - paragraph: "1.2"
        title: Firewalls
        text: Firewalls and the like are configured and kept up.
      - paragraph: "1.3"
        title: Traffic of the environment
        text: Only needed traffic enters and leaves the cardholder data environment.
      - paragraph: "1.4"
        title: Untrusted networks
        text: Connections from untrusted networks are controlled.
      - paragraph: "1.5"
        title: Devices in both worlds
        text: Devices that also reach untrusted networks are secured.

  - title: 2. Secure configuration
    controls:
      - paragraph: "2.1"
        title: Rules and roles
        text: Procedures and duties for configuration are written down and known.
      - paragraph: "2.2"
        title: Hardened systems
        text: Systems follow a hardened configuration, and are administered over encrypted connections.
        checks: [operations.changes, transit.tls]
        yours: Define the baseline, and harden the nodes' machines.
      - paragraph: "2.3"
        title: Wireless
        text: Wireless networks are configured securely.

  - title: 3. Stored account data
    controls:
      - paragraph: "3.1"
        title: Rules and roles
        text: Procedures and duties for stored account data are written down and known.
      - paragraph: "3.2"
        title: Keeping little
        text: Account data is kept only where and while it is needed.
        checks: [pan.detection]
        yours: Set times of retention, dispose of data, and act on what is detected.
        evidence: [disposals]
      - paragraph: "3.3"
        title: Authentication data
        text: Track data, verification codes and PINs are not kept after authorisation.
      - paragraph: 3.4.1
        title: Masked card numbers
        text: Card numbers are shown only in part.
        checks: [pan.masking]
        yours: Mask them in your applications. dwd returns objects as they were written.
      - paragraph: 3.4.2
        title: No copying away
        text: Remote users cannot copy card numbers elsewhere without leave.
        checks: [data.egress]
        yours: Control what users do with what they read.
      - paragraph: "3.5"
        title: Unreadable card numbers
        text: Stored card numbers cannot be read.
        checks: [rest.encryption]
        yours: Ask your assessor whether encryption by the store is enough under 3.5.1.2.
      - paragraph: "3.6"
        title: Protecting keys
        text: The keys of stored account data are protected.
        offered: dwd wraps the keys of objects in those of buckets, and those in the cluster's keyring.
      - paragraph: "3.7"
        title: Life of keys
        text: Keys are made, changed and retired by a procedure.
        offered: dwd rotates its keyring (`dwctl keyring rotate`).
        evidence: [admin-acts]

  - title: 4. Transmission
    controls:
      - paragraph: "4.1"
        title: Rules and roles
        text: Procedures and duties for transmission are written down and known.
      - paragraph: 4.2.1
        title: Strong encryption on the way
        text: Card numbers cross public networks only under strong cryptography.
        checks: [transit.tls, data.egress]
        yours: Provide trusted certificates, and keep a list of them.
      - paragraph: 4.2.2
        title: Mail and chat
        text: Card numbers in messages are encrypted.

  - title: 5. Malware
    controls:
      - paragraph: "5.1"
        title: Rules and roles
        text: Procedures and duties for defence against malware are written down and known.
      - paragraph: "5.2"
        title: Stopping malware
        text: Malware is kept out, or found and removed.
      - paragraph: "5.3"
        title: Defences that run
        text: Those defences are on, current and watched.
      - paragraph: "5.4"
        title: Phishing
        text: Users are protected from phishing.

  - title: 6. Secure systems and software
    controls:
      - paragraph: "6.1"
        title: Rules and roles
        text: Procedures and duties for secure software are written down and known.
      - paragraph: "6.2"
        title: Own software
        text: Your own software is developed securely.
      - paragraph: "6.3"
        title: Vulnerabilities
        text: Software is listed, and its vulnerabilities are found, ranked and patched.
        offered: dwd scans its own dependencies for advisories (`dwctl security scan`).
        evidence: [scan, sbom]
      - paragraph: "6.4"
        title: Public web applications
        text: Web applications that face the public are defended.
      - paragraph: "6.5"
        title: Changes
        text: Changes to systems follow a secure procedure.
        checks: [operations.changes]
        yours: Approve and test changes, and keep test systems apart.

  - title: 7. Need to know
    controls:
      - paragraph: "7.1"
        title: Rules and roles
        text: Procedures and duties for access are written down and known.
      - paragraph: 7.2.1
        title: Model of access
        text: A model says which role needs which access.
      - paragraph: 7.2.2
        title: Least privilege
        text: Users get only the rights that their job needs.
        checks: [access.least_privilege]
        yours: Write the policies of buckets.
      - paragraph: 7.2.3
        title: Approval
        text: Somebody with authority approves rights.
      - paragraph: 7.2.4
        title: Review of users
        text: Users and their rights are reviewed at least twice a year.
        checks: [access.review]
        yours: Judge each line of a review.
      - paragraph: 7.2.5
        title: Accounts of programs
        text: Accounts of programs have few rights, and are reviewed too.
        checks: [access.least_privilege, access.review]
        yours: Give each program an account of its own.
      - paragraph: 7.2.6
        title: Queries of card data
        text: Only administrators query stored card data directly.
      - paragraph: "7.3"
        title: Denied unless allowed
        text: A system enforces the rights, and denies whatever was not allowed.
        checks: [access.anonymous, access.least_privilege]
        yours: Do the same on the nodes' machines.

  - title: 8. Identity and authentication
    controls:
      - paragraph: "8.1"
        title: Rules and roles
        text: Procedures and duties for identities are written down and known.
      - paragraph: 8.2.1
        title: Own identity
        text: Each user has an identity of their own.
        checks: [access.unique_user]
        yours: Establish a person's identity before you give them a key.
      - paragraph: 8.2.2
        title: No shared accounts
        text: Shared accounts are a recorded exception.
        checks: [access.unique_user]
        yours: See that nobody passes a key on.
      - paragraph: 8.2.3
        title: Credentials per customer
        text: A provider uses other credentials at each customer.
        applies: You are a service provider with remote access to customers.
      - paragraph: 8.2.4
        title: Changes of accounts
        text: Accounts are added, changed and removed only with approval.
        checks: [operations.changes]
        yours: Approve the changes. dwd records who made them.
      - paragraph: 8.2.5
        title: People who left
        text: Those who leave lose their access at once.
      - paragraph: 8.2.6
        title: Unused accounts
        text: Accounts that were unused for 90 days are disabled.
        offered: What nobody attests in a review expires. dwd does not disable accounts for being unused.
        evidence: [access-reviews]
      - paragraph: 8.2.7
        title: Accounts of third parties
        text: Third parties have remote access only while they need it, and are watched.
      - paragraph: 8.2.8
        title: Idle sessions
        text: A session that was idle for 15 minutes needs a new sign-in.
        checks: [access.logoff]
        yours: >-
          Lock workstations, and end the sessions of your applications. Signing in again takes only the key file or the
          token that the idle terminal has, so dwd records the return and does not authenticate the person anew.
      - paragraph: "8.3"
        title: Strong authentication
        text: Everybody authenticates, secrets travel encrypted, and repeated failures lock an account.
        checks: [access.anonymous, access.lockout, transit.tls]
        yours: Verify people before you replace their keys, and teach them to guard those.
      - paragraph: "8.4"
        title: Second factor
        text: Access to the environment needs more than one factor.
        offered: dwd has no second factor. Put one in front of it.
      - paragraph: "8.5"
        title: Sound second factors
        text: The system of factors cannot be bypassed or replayed.
      - paragraph: "8.6"
        title: Secrets of programs
        text: Secrets of programs are not used by people, not written into code, and changed at intervals.

  - title: 9. Physical access
    controls:
      - paragraph: "9.1"
        title: Rules and roles
        text: Procedures and duties for physical access are written down and known.
      - paragraph: "9.2"
        title: Entry
        text: Entry to rooms with card data is controlled.
      - paragraph: "9.3"
        title: Staff and visitors
        text: Staff and visitors are authorised and tracked.
      - paragraph: "9.4"
        title: Media
        text: Media with card data are stored, sent and destroyed securely.
        offered: dwd disposes of objects and gives a certificate. It does not wipe disks.
        evidence: [disposals]
      - paragraph: "9.5"
        title: Card terminals
        text: Card terminals are protected from tampering.

  - title: 10. Logging and monitoring
    controls:
      - paragraph: "10.1"
        title: Rules and roles
        text: Procedures and duties for logging are written down and known.
      - paragraph: "10.2"
        title: What is logged
        text: Logs tell who reached card data, what administrators did, and what was refused.
        checks: [audit.access, operations.changes]
        yours: Log the same on the machines and in your applications.
        evidence: [refusals, sign-ins]
      - paragraph: "10.3"
        title: Protected logs
        text: Few can read the logs, and nobody can change or destroy them unnoticed.
        checks: [audit.retention]
        yours: Anchor the trail outside the cluster, and verify it at intervals.
      - paragraph: "10.4"
        title: Reading the logs
        text: Logs are reviewed daily, with tools, and what is odd is followed up.
        offered: dwd watches for attacks at its doors, and locks attackers out (`dwctl security`).
        evidence: [lockouts]
      - paragraph: "10.5"
        title: Keeping the logs
        text: Logs stay for a year, and the last three months are at hand.
        checks: [audit.retention]
        yours: Keep the logs of other systems as long.
      - paragraph: "10.6"
        title: Clocks
        text: All systems have the same, correct time.
        offered: dwd notices a node whose clock is wrong. It sets no clocks.
      - paragraph: "10.7"
        title: Controls that fail
        text: The failure of a security control is noticed and mended promptly.
        offered: A violated check raises an alert.
        evidence: [check-history]

  - title: 11. Testing
    controls:
      - paragraph: "11.1"
        title: Rules and roles
        text: Procedures and duties for testing are written down and known.
      - paragraph: "11.2"
        title: Rogue wireless
        text: Unknown access points are found.
      - paragraph: "11.3"
        title: Scans
        text: Systems are scanned for vulnerabilities from inside and outside.
        offered: dwd scans its own dependencies for advisories (`dwctl security scan`).
        evidence: [scan]
      - paragraph: "11.4"
        title: Penetration tests
        text: Testers attack the environment at intervals.
      - paragraph: "11.5"
        title: Intrusions
        text: Intrusions and unexpected changes of files are noticed.
        offered: dwd watches for attacks at its doors, and locks attackers out (`dwctl security`).
        evidence: [lockouts]
      - paragraph: "11.6"
        title: Payment pages
        text: Tampering with payment pages is noticed.

  - title: 12. Policies and programmes
    controls:
      - paragraph: "12.1"
        title: Security policy
        text: There is a current policy of security, and people know it.
      - paragraph: "12.2"
        title: Acceptable use
        text: Rules say how technology may be used.
      - paragraph: "12.3"
        title: Risks
        text: Risks to the environment are analysed and managed.
      - paragraph: "12.4"
        title: Managing compliance
        text: Somebody answers for compliance, and checks it.
      - paragraph: "12.5"
        title: Scope
        text: The scope is written down and confirmed.
      - paragraph: "12.6"
        title: Awareness
        text: Staff are taught security again and again.
      - paragraph: "12.7"
        title: Screening
        text: Staff are checked before they are hired.
      - paragraph: "12.8"
        title: Providers
        text: The risks of service providers are managed.
      - paragraph: "12.9"
        title: Duties to customers
        text: A provider supports its customers' compliance.
        applies: You are a service provider.
      - paragraph: "12.10"
        title: Incidents
        text: Incidents are answered at once, also card numbers where none should be.
        checks: [operations.incidents, pan.detection]
        yours: Write and test the plan, and have people ready at all hours.
