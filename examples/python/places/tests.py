# places/tests.py
from django.test import TestCase

from places import edit
from places.models import Outbox


class EditTest(TestCase):
    def test_each_change_has_an_event(self) -> None:
        edit.remove(edit.create("Kiosk", 13.40, 52.52).id)
        events = Outbox.objects.order_by("seq").values_list("event_type", "feature_version")
        self.assertEqual(list(events), [("created", 1), ("removed", 2)])
