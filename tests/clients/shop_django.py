"""A shop with two writers and a reader on Django's ORM: shop_django.py CONN_MAX_AGE [LIBPQ_OPTIONS]. Each attempt is one request."""

import os
import sys
import threading
import time
import uuid
from urllib.parse import parse_qsl

import django
from django.conf import settings
from django.core.signals import request_finished, request_started
from django.db import Error, models

max_age, *options = sys.argv[1:]


def database(address, options):
    host, port = os.environ[address].split(":")
    persistence = {"CONN_MAX_AGE": int(max_age), "CONN_HEALTH_CHECKS": max_age != "0"}
    return {"ENGINE": "django.db.backends.postgresql", "NAME": "lab", "HOST": host, "PORT": port, "OPTIONS": options, **persistence}


settings.configure(DATABASES={"default": database("REPLAB_PRIMARY", dict(parse_qsl("".join(options)))), "replica": database("REPLAB_STANDBY", {})})
django.setup()


class Order(models.Model):
    id = models.TextField(primary_key=True)

    class Meta:
        app_label = "shop"
        db_table = "orders"


def work(view):
    order = uuid.uuid4()
    while True:
        request_started.send(None)
        try:
            view(str(order))
            order = uuid.uuid4()
        except Error as error:
            print(error, flush=True)
        request_finished.send(None)
        time.sleep(0.2)


for _ in range(2):
    threading.Thread(target=work, args=(lambda order: Order.objects.get_or_create(id=order),)).start()
work(lambda order: Order.objects.using("replica").filter(id=order).exists())
