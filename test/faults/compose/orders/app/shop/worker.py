import time

from django.db import connection

while True:
    with connection.cursor() as cursor:
        cursor.execute("UPDATE orders SET shipped = true WHERE NOT shipped")
    time.sleep(1)
