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
        text: Leaders set standards of conduct, and live by them.
      - paragraph: CC1.2
        also: [P2]
        title: Independent oversight
        text: A board that is free of management watches over internal control.
      - paragraph: CC1.3
        also: [P3]
        title: Structure and authority
        text: It is clear who reports to whom, and who may decide what.
      - paragraph: CC1.4
        also: [P4]
        title: Competent people
        text: Able people are hired, trained and kept.
      - paragraph: CC1.5
        also: [P5]
        title: Accountability
        text: People answer for the controls that are theirs.

  - title: Information and communication (CC2)
    controls:
      - paragraph: CC2.1
        also: [P13]
        title: Sound information
        text: Controls run on information that is relevant and reliable.
        offered: dwd keeps an audit trail, and the history of its checks.
        evidence: [check-history]
      - paragraph: CC2.2
        also: [P14]
        title: Telling staff
        text: Staff learn the objectives, and their part in them.
      - paragraph: CC2.3
        also: [P15]
        title: Telling outsiders
        text: Customers and partners learn what concerns them, and can be heard.

  - title: Risk assessment (CC3)
    controls:
      - paragraph: CC3.1
        also: [P6]
        title: Clear objectives
        text: Objectives are exact enough to judge risks against.
      - paragraph: CC3.2
        also: [P7]
        title: Analysing risks
        text: Risks are found and weighed, and their treatment is decided.
      - paragraph: CC3.3
        also: [P8]
        title: Fraud
        text: The chance of fraud is part of that analysis.
      - paragraph: CC3.4
        also: [P9]
        title: Significant change
        text: Changes that could upset the controls are noticed and weighed.

  - title: Monitoring activities (CC4)
    controls:
      - paragraph: CC4.1
        also: [P16]
        title: Evaluating controls
        text: Controls are tested to see that they exist and work.
        offered: The cluster tests its own checks, and keeps the results.
        evidence: [self-tests, last-self-tests, check-history]
      - paragraph: CC4.2
        also: [P17]
        title: Reporting weaknesses
        text: Weaknesses soon reach those who can mend them.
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
        text: Technology has general controls of its own.
      - paragraph: CC5.3
        also: [P12]
        title: Policies and procedures
        text: Policies say what is expected, and procedures carry it out.

  - title: Logical and physical access (CC6)
    controls:
      - paragraph: CC6.1
        title: Logical access
        text: Software and architecture keep protected information from those without a right to it.
        checks: [access.anonymous, access.least_privilege]
        yours: Protect the nodes' machines and the network, and decide what is encrypted.
      - paragraph: CC6.2
        title: Giving and ending credentials
        text: Users are approved before they get credentials, and lose them when the need ends.
        checks: [access.review, operations.changes]
        yours: Approve new users, and revoke access on the day somebody leaves.
      - paragraph: CC6.3
        title: Roles and least privilege
        text: Rights follow roles, are as few as possible, and keep duties apart.
        checks: [access.least_privilege, access.review]
        yours: Design the roles and the policies of buckets.
      - paragraph: CC6.4
        title: Physical access
        text: Only authorised people reach the premises and the equipment.
      - paragraph: CC6.5
        title: Retiring equipment
        text: Equipment stays protected until nothing can be read from it.
      - paragraph: CC6.6
        title: Threats from outside
        text: The system's boundary is defended.
        checks: [access.anonymous, transit.tls]
        yours: Run firewalls, and add a second factor in front of administrators.
        evidence: [lockouts]
      - paragraph: CC6.7
        title: Moving information
        text: Only authorised parties move information, and it is protected on its way.
        checks: [transit.tls, access.least_privilege]
        yours: Control workstations, removable media, and where copies and backups go.
      - paragraph: CC6.8
        title: Malicious software
        text: Unwanted software is kept out, or found and removed.

  - title: System operations (CC7)
    controls:
      - paragraph: CC7.1
        title: Finding weaknesses
        text: Risky changes of configuration and new vulnerabilities are noticed.
        checks: [operations.changes]
        yours: Act on the scans of dwd, and scan the machines.
        evidence: [scan, sbom]
      - paragraph: CC7.2
        title: Watching for anomalies
        text: The system is watched for signs of attack, disaster and error.
        offered: dwd watches for attacks at its doors, and locks attackers out (`dwctl security`).
        evidence: [lockouts, refusals]
      - paragraph: CC7.3
        title: Judging events
        text: Events are examined to decide whether they are incidents.
        checks: [operations.incidents]
        yours: Examine alerts, and open an incident when there is one.
      - paragraph: CC7.4
        title: Responding to incidents
        text: Incidents are understood, contained, mended and told of by a plan.
        checks: [operations.incidents]
        yours: Write the plan and follow it.
      - paragraph: CC7.5
        title: Recovering from incidents
        text: Service is restored after an incident, and its cause is found.
        checks: [operations.incidents]
        yours: Restore the service, and keep the cause from coming back.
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
        title: Disruption of business
        text: There are measures against events that would interrupt the business.
        offered: dwd rehearses restores and failovers, and measures them (`dwctl drill`).
        evidence: [drills]
      - paragraph: CC9.2
        title: Vendors and partners
        text: Risks that come with vendors and partners are managed.
        offered: dwd lists the software that it is made of.
        evidence: [sbom]

  - title: Availability (A1)
    applies: Your report covers availability.
    controls:
      - paragraph: A1.1
        title: Capacity
        text: Use is measured and forecast, so that capacity is added in time.
        offered: dwd forecasts its capacity, and alerts before it runs out.
      - paragraph: A1.2
        title: Staying available
        text: Protection of the site, backups and means of recovery keep the system available.
        checks: [continuity.availability]
        yours: Provide power, cooling and network, and set up backups.
        evidence: [drills]
      - paragraph: A1.3
        title: Testing recovery
        text: Plans for recovery are tried out.
        offered: dwd rehearses restores and failovers, and measures them (`dwctl drill`).
        evidence: [drills]

  - title: Confidentiality (C1)
    applies: Your report covers confidentiality.
    controls:
      - paragraph: C1.1
        title: Classifying and keeping
        text: Confidential information is known as such, and kept as long as promised.
        checks: [data.classification, data.retention]
        yours: Choose the right class, and the time for which each class is kept.
      - paragraph: C1.2
        title: Disposal
        text: Confidential information is destroyed when its time is over.
        checks: [data.disposal]
        yours: Start disposals, and destroy copies and media outside the cluster.

  - title: Processing integrity (PI1)
    applies: Your report covers processing integrity.
    controls:
      - paragraph: PI1.1
        title: Specifications
        text: The data that is processed, and the service, are defined and made known.
      - paragraph: PI1.2
        title: Inputs
        text: What comes in is complete and correct.
        checks: [data.validation]
        yours: Have clients send checksums, and validate what the data means.
      - paragraph: PI1.3
        title: Processing
        text: Processing does what its specification says.
      - paragraph: PI1.4
        title: Outputs
        text: What goes out is complete, correct, on time, and reaches only its addressee.
        checks: [data.validation, access.least_privilege]
        yours: Compare checksums when you read, and control what your applications deliver.
      - paragraph: PI1.5
        title: Storage
        text: What is stored stays complete and correct for as long as it is needed.
        checks: [data.validation, data.retention]
        yours: Set the times of retention, and choose a profile that survives your risks.
