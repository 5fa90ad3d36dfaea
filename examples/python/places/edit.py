# places/edit.py
from django.contrib.gis.geos import Point
from django.db import transaction

from places.models import Outbox, Place


@transaction.atomic
def create(name: str, lon: float, lat: float) -> Place:
    place: Place = Place.objects.create(name=name, geom=Point(lon, lat))
    Outbox.objects.create(feature_id=place.id, feature_version=place.version, event_type="created")
    return place


@transaction.atomic
def move(place_id: int, lon: float, lat: float) -> None:
    place = Place.objects.select_for_update().get(id=place_id)
    place.geom = Point(lon, lat)
    place.version += 1
    place.save()
    Outbox.objects.create(feature_id=place_id, feature_version=place.version, event_type="moved")


@transaction.atomic
def remove(place_id: int) -> None:
    place = Place.objects.select_for_update().get(id=place_id)
    place.delete()
    Outbox.objects.create(feature_id=place_id, feature_version=place.version + 1, event_type="removed")
