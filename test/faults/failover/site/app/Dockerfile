# The base image provides Python and psycopg2.
FROM patroni:17
COPY orders.py /orders.py
ENTRYPOINT ["python3", "/orders.py"]
