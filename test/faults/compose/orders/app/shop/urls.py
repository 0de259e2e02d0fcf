from pathlib import Path

from django.db import connection
from django.http import HttpResponse
from django.urls import path

RELEASE = int(Path("RELEASE").read_text())


def orders(request):
    """Each release writes to a column that only its own migration adds."""
    if request.method == "POST":
        with connection.cursor() as cursor:
            cursor.execute(f"INSERT INTO orders (release_{RELEASE}) VALUES (true)")
    return HttpResponse(RELEASE)


urlpatterns = [path("orders", orders)]
