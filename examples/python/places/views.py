# places/views.py
import json
from typing import Any

from django.conf import settings
from django.contrib.gis.geos import Point
from django.db import transaction
from django.http import HttpRequest, HttpResponse
from django.utils.crypto import constant_time_compare
from django.views.decorators.csrf import csrf_exempt

from places.models import Processed, Sight


def apply(event: dict[str, Any], is_late: bool) -> None:
    sight = Sight.objects.filter(id=event["feature_id"])
    if is_late and sight.filter(place_version__gt=event["event_version"]).exists():
        return

    if event["action"] == "left" or event["geometry_status"] == "missing":
        sight.delete()
        return

    geom = Point(event["geometry"]["coordinates"])
    Sight(id=event["feature_id"], name=event["properties"]["name"], geom=geom, place_version=event["event_version"]).save()


@transaction.atomic
def once(request: HttpRequest) -> None:
    processed, is_new = Processed.objects.get_or_create(msg_id=request.headers["Nats-Msg-Id"])
    if is_new:
        apply(json.loads(request.body), request.headers.get("Tidegate-Late") in ("repair", "replay"))
    processed.refresh_from_db()  # fails if apply has caught an SQL error, after which Django would roll back silently


@csrf_exempt
def events(request: HttpRequest) -> HttpResponse:
    if not constant_time_compare(request.headers.get("Authorization", ""), f"Bearer {settings.INBOX_TOKEN}"):
        return HttpResponse(status=401)

    is_event = request.method == "POST"  # a GET asks whether the database is up
    try:
        if is_event:
            once(request)
        else:
            Processed.objects.exists()
    except Exception as error:
        return HttpResponse(repr(error), content_type="text/plain", status=500 if is_event else 503)
    return HttpResponse(status=204)
