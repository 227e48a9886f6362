# Objectives in OpenSLO format, for `dwctl slo apply deploy/slo.yaml`. The file replaces all previously applied ones.
# An objective overrides the tier's objective of the same name (`dwctl slo list`). The tier's other objectives remain.
#
#   indicator              metric            extra fields    value, in seconds
#   availability           ratioMetric       bucket
#   latency                thresholdMetric   bucket, class   per request; per MiB for large requests
#   exposure               ratioMetric       bucket
#   replication-lag        thresholdMetric   bucket          age of the oldest change not yet replicated
#   drill-rto, drill-rpo   either                            optional; default: each drill's own objective
apiVersion: openslo/v1
kind: Service
metadata: {name: dwd}
spec: {description: Object storage}
---
apiVersion: openslo/v1
kind: SLO
metadata: {name: availability}
spec:
  service: dwd
  indicator:
    metadata: {name: failed-requests}
    spec:
      ratioMetric:
        rawType: failure
        raw:
          metricSource: {type: dwd, spec: {indicator: availability}}
  timeWindow: [{duration: 30d, isRolling: true}]
  budgetingMethod: Occurrences
  objectives: [{targetPercent: 99.9}]
---
apiVersion: openslo/v1
kind: SLO
metadata: {name: latency-small-p99}
spec:
  service: dwd
  indicator:
    metadata: {name: time-of-small-requests}
    spec:
      thresholdMetric:
        # For a single bucket: {indicator: latency, class: small, bucket: photos}
        metricSource: {type: dwd, spec: {indicator: latency, class: small}}
  timeWindow: [{duration: 30d, isRolling: true}]
  budgetingMethod: Occurrences
  objectives: [{op: lte, value: 0.5, target: 0.99}]
---
apiVersion: openslo/v1
kind: SLO
metadata: {name: exposure}
spec:
  service: dwd
  indicator:
    metadata: {name: time-with-less-redundancy}
    spec:
      ratioMetric:
        rawType: failure
        raw:
          metricSource: {type: dwd, spec: {indicator: exposure}}
  timeWindow: [{duration: 30d, isRolling: true}]
  budgetingMethod: Occurrences
  objectives: [{target: 0.99}]
---
apiVersion: openslo/v1
kind: SLO
metadata: {name: replication-lag}
spec:
  service: dwd
  indicator:
    metadata: {name: lag-of-other-regions}
    spec:
      thresholdMetric:
        metricSource: {type: dwd, spec: {indicator: replication-lag}}
  timeWindow: [{duration: 30d, isRolling: true}]
  budgetingMethod: Occurrences
  objectives: [{op: lte, value: 60, target: 0.99}]
