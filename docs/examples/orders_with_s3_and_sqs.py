"""Encrypts each order under a data key, stores it in S3, and announces it in SQS.

    moto_server --port 5000 &
    meridian chaos run region-lost --upstream http://127.0.0.1:5000 -- \\
        python orders_with_s3_and_sqs.py

All clients use AWS_ENDPOINT_URL. Meridian serves KMS, and forwards S3 and SQS to moto.
"""

import base64
import os
import time
import uuid

import boto3
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from failover_boto3 import FailoverKms

BUCKET = "orders"
NONCE_BYTES = 12


class Orders:
    def __init__(self) -> None:
        self.kms = FailoverKms(os.environ["MERIDIAN_REGIONS"].split(","))
        self.s3 = boto3.client("s3", "us-east-1")
        self.sqs = boto3.client("sqs", "us-east-1")
        self.s3.create_bucket(Bucket=BUCKET)
        self.queue: str = self.sqs.create_queue(QueueName="orders")["QueueUrl"]

    def place(self, order: bytes) -> None:
        key_id = os.environ["MERIDIAN_KEY_ID"]
        data_key = self.kms.call("generate_data_key", KeyId=key_id, KeySpec="AES_256")
        nonce = os.urandom(NONCE_BYTES)
        body = nonce + AESGCM(data_key["Plaintext"]).encrypt(nonce, order, None)
        metadata = {"data-key": base64.b64encode(data_key["CiphertextBlob"]).decode()}
        name = str(uuid.uuid4())
        self.s3.put_object(Bucket=BUCKET, Key=name, Body=body, Metadata=metadata)
        self.sqs.send_message(QueueUrl=self.queue, MessageBody=name)

    def take(self) -> bytes:
        [message] = self.sqs.receive_message(QueueUrl=self.queue, WaitTimeSeconds=5)["Messages"]
        stored = self.s3.get_object(Bucket=BUCKET, Key=message["Body"])
        wrapped = base64.b64decode(stored["Metadata"]["data-key"])
        data_key = self.kms.call("decrypt", CiphertextBlob=wrapped)["Plaintext"]
        body = stored["Body"].read()
        self.sqs.delete_message(QueueUrl=self.queue, ReceiptHandle=message["ReceiptHandle"])
        return AESGCM(data_key).decrypt(body[:NONCE_BYTES], body[NONCE_BYTES:], None)


def main() -> None:
    orders = Orders()
    while True:
        orders.place(b"one teapot")
        assert orders.take() == b"one teapot"
        time.sleep(0.2)


if __name__ == "__main__":
    main()
