# places/models.py
import uuid

from django.contrib.gis.db import models
from django.db.models.functions import Now


class Place(models.Model):
    name = models.TextField()
    geom = models.PointField()
    version = models.IntegerField(default=1)


class Outbox(models.Model):
    seq = models.BigAutoField(primary_key=True)
    id = models.UUIDField(default=uuid.uuid4, unique=True)
    feature_id = models.BigIntegerField()  # no foreign key: an event outlives its place
    feature_version = models.IntegerField()
    event_type = models.TextField()
    created_at = models.DateTimeField(db_default=Now())


# The consumer's tables: its copy of the area, and the ids of the events that it has applied.
class Sight(models.Model):
    id = models.BigIntegerField(primary_key=True)
    name = models.CharField(max_length=40)
    geom = models.PointField()
    place_version = models.IntegerField()


class Processed(models.Model):
    msg_id = models.TextField(primary_key=True)
