# The common criteria, and those for availability, confidentiality and processing integrity. The texts are our own
# summaries, not the AICPA's words. `also` holds the principle of COSO (2013) that a criterion stems from.
standard: SOC 2 Trust Services Criteria (2017), without those for privacy
other_numbering: COSO principle
applies: The cluster is part of the system that your SOC 2 report describes.
groups:

  - title: Control environment (CC1)
    controls:
      - paragraph: CC1.1
        also: [P1]
        title: Integrity and ethics
        text: Leaders set standards of conduct and follow them.
      - paragraph: CC1.2
        also: [P2]
        title: Independent oversight
        text: A board that is independent of management oversees internal control.
      - paragraph: CC1.3
        also: [P3]
        title: Structure and authority
        text: Reporting lines and decision-making authority are clear.
      - paragraph: CC1.4
        also: [P4]
        title: Competent people
        text: Competent people are hired, trained and retained.
      - paragraph: CC1.5
        also: [P5]
        title: Accountability
        text: People are accountable for the controls they own.

  - title: Information and communication (CC2)
    controls:
      - paragraph: CC2.1
        also: [P13]
        title: Reliable information
        text: Controls are based on relevant and reliable information.
        offered: dwd keeps an audit log and the history of its checks.
        evidence: [check-history]
      - paragraph: CC2.2
        also: [P14]
        title: Internal communication
        text: Staff are informed of the objectives and their responsibilities.
      - paragraph: CC2.3
        also: [P15]
        title: External communication
        text: Customers and partners are informed of matters that affect them, and can give feedback.

  - title: Risk assessment (CC3)
    controls:
      - paragraph: CC3.1
        also: [P6]
        title: Clear objectives
        text: Objectives are specific enough to assess risks against.
      - paragraph: CC3.2
        also: [P7]
        title: Risk analysis
        text: Risks are identified and analyzed, and their treatment is decided.
      - paragraph: CC3.3
        also: [P8]
        title: Fraud
        text: The risk analysis considers the potential for fraud.
      - paragraph: CC3.4
        also: [P9]
        title: Significant change
        text: Changes that could affect the controls are identified and assessed.

  - title: Monitoring activities (CC4)
    controls:
      - paragraph: CC4.1
        also: [P16]
        title: Evaluating controls
        text: Controls are tested to confirm that they exist and work.
        offered: The cluster runs self-tests of its checks and stores the results.
        evidence: [self-tests, last-self-tests, check-history]
      - paragraph: CC4.2
        also: [P17]
        title: Reporting weaknesses
        text: Weaknesses are reported promptly to the people who can fix them.
        offered: A violated check raises an alert.
        evidence: [check-history]

  - title: Control activities (CC5)
    controls:
      - paragraph: CC5.1
        also: [P10]
        title: Choosing controls
        text: Controls are chosen so that risks become acceptable.
      - paragraph: CC5.2
        also: [P11]
        title: Controls over technology
        text: General controls over technology are in place.
      - paragraph: CC5.3
        also: [P12]
        title: Policies and procedures
        text: Policies define expectations, and procedures implement them.

  - title: Logical and physical access (CC6)
    controls:
      - paragraph: CC6.1
        title: Logical access
        text: Software and architecture protect information from unauthorized access.
        checks: [access.anonymous, access.least_privilege]
        yours: Protect the node hosts and the network, and decide what to encrypt.
      - paragraph: CC6.2
        title: Issuing and revoking credentials
        text: Users are approved before they get credentials, which are revoked when no longer needed.
        checks: [access.review, operations.changes]
        yours: Approve new users, and revoke access on the day a person leaves.
      - paragraph: CC6.3
        title: Roles and least privilege
        text: Access is based on roles, least privilege and separation of duties.
        checks: [access.least_privilege, access.review]
        yours: Design the roles and bucket policies.
      - paragraph: CC6.4
        title: Physical access
        text: Only authorized people can access the premises and equipment.
      - paragraph: CC6.5
        title: Retiring equipment
        text: Equipment stays protected until nothing can be read from it.
      - paragraph: CC6.6
        title: External threats
        text: The system's boundary is defended.
        checks: [access.anonymous, transit.tls]
        yours: Run firewalls, and require multi-factor authentication for administrators.
        evidence: [second-factors, lockouts]
      - paragraph: CC6.7
        title: Moving information
        text: Only authorized parties move information, and it is protected in transit.
        checks: [transit.tls, access.least_privilege]
        yours: Control workstations, removable media, and where copies and backups go.
      - paragraph: CC6.8
        title: Malicious software
        text: Unauthorized software is prevented, or detected and removed.

  - title: System operations (CC7)
    controls:
      - paragraph: CC7.1
        title: Vulnerability detection
        text: Risky configuration changes and new vulnerabilities are detected.
        checks: [operations.changes]
        yours: Act on dwd's scan results, and scan the hosts.
        evidence: [scan, sbom]
      - paragraph: CC7.2
        title: Anomaly monitoring
        text: The system is monitored for signs of attacks, disasters and errors.
        offered: >-
          dwd detects attacks on its APIs and raises alerts (`dwctl security`). By default, failed sign-ins lock out
          only keys with a chosen secret. Turn on `security.strict_lockout` to include generated keys and tokens.
        evidence: [lockouts, refusals]
      - paragraph: CC7.3
        title: Event triage
        text: Events are examined to decide whether they are incidents.
        checks: [operations.incidents]
        yours: Review alerts, and record each incident.
      - paragraph: CC7.4
        title: Responding to incidents
        text: Incidents are analyzed, contained, remediated and communicated according to a plan.
        checks: [operations.incidents]
        yours: Write the plan and follow it.
      - paragraph: CC7.5
        title: Recovering from incidents
        text: Service is restored after an incident, and its cause is found.
        checks: [operations.incidents]
        yours: Restore the service, and prevent a recurrence.
        evidence: [drills]

  - title: Change management (CC8)
    controls:
      - paragraph: CC8.1
        title: Changes
        text: Changes are approved, tested and recorded before they take effect.
        checks: [operations.changes]
        yours: Approve and test changes. dwd records who changed what.

  - title: Risk mitigation (CC9)
    controls:
      - paragraph: CC9.1
        title: Business disruption
        text: Measures are in place to mitigate business disruptions.
        offered: dwd runs and measures restore and failover drills (`dwctl drill`).
        evidence: [drills]
      - paragraph: CC9.2
        title: Vendors and partners
        text: Vendor and partner risks are managed.
        offered: dwd lists its software components.
        evidence: [sbom]

  - title: Availability (A1)
    applies: Your report covers availability.
    controls:
      - paragraph: A1.1
        title: Capacity
        text: Usage is measured and forecast, so that capacity is added in time.
        offered: dwd forecasts its capacity, and alerts before it runs out.
      - paragraph: A1.2
        title: Availability measures
        text: Site protection, backups and recovery infrastructure keep the system available.
        checks: [continuity.availability]
        yours: Provide power, cooling and network, and set up backups.
        evidence: [drills]
      - paragraph: A1.3
        title: Testing recovery
        text: Recovery plans are tested.
        offered: dwd runs and measures restore and failover drills (`dwctl drill`).
        evidence: [drills]

  - title: Confidentiality (C1)
    applies: Your report covers confidentiality.
    controls:
      - paragraph: C1.1
        title: Classification and retention
        text: Confidential information is identified, and retained for the committed period.
        checks: [data.classification, data.retention]
        yours: Choose the correct class, and the retention period for each class.
      - paragraph: C1.2
        title: Disposal
        text: Confidential information is destroyed when its retention period expires.
        checks: [data.disposal]
        yours: Start disposals, and destroy copies and media outside the cluster.

  - title: Processing integrity (PI1)
    applies: Your report covers processing integrity.
    controls:
      - paragraph: PI1.1
        title: Specifications
        text: The processed data and the service are defined and communicated.
      - paragraph: PI1.2
        title: Inputs
        text: Inputs are complete and accurate.
        checks: [data.validation]
        yours: Have clients send checksums, and validate the content of the data.
      - paragraph: PI1.3
        title: Processing
        text: Processing conforms to its specification.
      - paragraph: PI1.4
        title: Outputs
        text: Outputs are complete, accurate, timely, and delivered only to the intended recipient.
        checks: [data.validation, access.least_privilege]
        yours: Compare checksums when you read, and control what your applications deliver.
      - paragraph: PI1.5
        title: Storage
        text: Stored data stays complete and accurate for as long as it is needed.
        checks: [data.validation, data.retention]
        yours: Set retention periods, and choose a profile that tolerates the failures you expect.
