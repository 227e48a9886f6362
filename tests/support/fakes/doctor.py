"""The doctor with the checks of all features."""

from functools import partial

from dwd.features.diagnosis.core import doctor
from dwd.features.diagnosis.points import DOCTOR_CHECKS

CHECKS = doctor.all_checks(DOCTOR_CHECKS.load_all())
examine = partial(doctor.evaluate_checks, checks=CHECKS)
