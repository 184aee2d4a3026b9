/* Prints the AES-GCM encryptions per second of a plain PKCS#11 program with the first token.
   Arguments: the PIN, the number of threads, and seconds. Link it with the module. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <p11-kit-1/p11-kit/pkcs11.h>

#define MUST(call) if (call) fprintf(stderr, "failed: %s\n", #call), exit(1)

static CK_SLOT_ID slots[8];
static CK_OBJECT_HANDLE key;
static atomic_ulong count;

static CK_SESSION_HANDLE open_session(void) {
    CK_SESSION_HANDLE session;
    MUST(C_OpenSession(slots[0], CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &session));
    return session;
}

static void *work(void *unused) {
    CK_SESSION_HANDLE session = open_session();
    CK_BYTE iv[12] = {0}, text[32] = {0}, output[48];
    CK_GCM_PARAMS parameters = {iv, sizeof iv, 96, text, sizeof text, 128};
    CK_MECHANISM gcm = {CKM_AES_GCM, &parameters, sizeof parameters};
    for (;;) {
        CK_ULONG length = sizeof output, number = count++;
        memcpy(iv, &number, sizeof number);
        MUST(C_EncryptInit(session, &gcm, key));
        MUST(C_Encrypt(session, text, sizeof text, output, &length));
    }
    return unused;
}

int main(int argc, char **argv) {
    MUST(argc != 4);
    CK_ULONG slot_count = 8, key_length = 32;
    CK_BBOOL yes = CK_TRUE;
    CK_ATTRIBUTE template[] = {
        {CKA_TOKEN, &yes, 1}, {CKA_PRIVATE, &yes, 1}, {CKA_VALUE_LEN, &key_length, sizeof key_length},
    };
    MUST(C_Initialize(&(CK_C_INITIALIZE_ARGS){.flags = CKF_OS_LOCKING_OK}));
    MUST(C_GetSlotList(CK_TRUE, slots, &slot_count));
    CK_SESSION_HANDLE session = open_session();
    MUST(C_Login(session, CKU_USER, (CK_BYTE *)argv[1], strlen(argv[1])));
    MUST(C_GenerateKey(session, &(CK_MECHANISM){.mechanism = CKM_AES_KEY_GEN}, template, 3, &key));
    pthread_t thread;
    for (int left = atoi(argv[2]); left > 0; left--) MUST(pthread_create(&thread, NULL, work, NULL));
    sleep(atoi(argv[3]));
    dprintf(STDOUT_FILENO, "%lu\n", count / atoi(argv[3]));
    _exit(0);
}
