/* A PKCS#11 module that passes calls to SoftHSM, and behaves like the module in $IMITATE.
   Where a document names no error code, the code is the one that PKCS#11 suggests.

   cloudhsm    AWS CloudHSM User Guide, "Supported mechanisms for the PKCS #11 library": AES-GCM
               encrypts only with a zeroed IV buffer, into which the HSM writes its IV of 12 bytes.
               "Supported PKCS #11 API operations" has neither C_SetPIN nor C_CopyObject.
   luna        Thales Luna 7 SDK Reference, "CKM_AES_GCM": in FIPS mode, the HSM generates an IV of
               16 bytes and appends it to the output. An IV of the caller is refused.
   luna-quiet  The same, but that IV is ignored. The page does not say which of both happens.
   yubihsm     "YubiHSM Algorithms" has AES-CBC, but no AES-GCM. "PKCS#11 with YubiHSM 2": PINs
               cannot be changed.
   logged-in   PKCS#11 2.40, C_Login: the user is logged in already, and the PIN is not checked.
               C_SetPIN fails with a code that leaves open whether the PIN has changed.
   zero-iv     No real module: it accepts only a zeroed IV buffer, and then uses the zeros. */
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

typedef unsigned long number;
typedef unsigned char byte;

/* Positions in CK_FUNCTION_LIST of PKCS#11 2.40. */
enum { MECHANISMS = 7, SET_PIN = 11, LOGIN = 18, COPY = 21, ENCRYPT_INIT = 29, ENCRYPT = 30 };
enum { DECRYPT_INIT = 33, FUNCTIONS = 68 };
static struct list { byte version[2]; void *at[FUNCTIONS]; } own, *real;
#define REAL(position, function) ((typeof(function) *)real->at[position])

enum { AES_GCM = 0x1087, LONG_IV = 16 };
enum { NOT_SUPPORTED = 0x54, MECHANISM_INVALID = 0x70, PARAMETER_INVALID = 0x71 };
enum { GENERAL_ERROR = 0x5, ALREADY_LOGGED_IN = 0x100, BUFFER_TOO_SMALL = 0x150 };

struct gcm { byte *iv; number iv_length, iv_bits; byte *aad; number aad_length, tag_bits; };
struct mechanism { number type; struct gcm *gcm; number length; };

/* The agent begins and ends an encryption on one thread. */
static _Thread_local byte appended_iv[LONG_IV];

static int is(const char *name) { return strcmp(getenv("IMITATE"), name) == 0; }

static number not_supported(void) { return NOT_SUPPORTED; }

static number general_error(void) { return GENERAL_ERROR; }

static number init_with_zeros(number session, struct mechanism *mechanism, number key) {
    static const byte zeros[12];
    struct gcm *gcm = mechanism->gcm;
    if (gcm->iv_length != sizeof zeros || memcmp(gcm->iv, zeros, sizeof zeros)) {
        return PARAMETER_INVALID;
    }
    if (is("cloudhsm") && getentropy(gcm->iv, gcm->iv_length)) abort();
    return REAL(ENCRYPT_INIT, init_with_zeros)(session, mechanism, key);
}

static number init_with_own_iv(number session, struct mechanism *mechanism, number key) {
    struct gcm gcm = *mechanism->gcm;
    if (gcm.iv_length && is("luna")) return PARAMETER_INVALID;
    if (getentropy(appended_iv, LONG_IV)) abort();
    gcm.iv = appended_iv;
    gcm.iv_length = LONG_IV;
    gcm.iv_bits = 8 * LONG_IV;
    struct mechanism changed = {AES_GCM, &gcm, sizeof gcm};
    return REAL(ENCRYPT_INIT, init_with_own_iv)(session, &changed, key);
}

static number append_iv(number session, byte *in, number in_length, byte *out, number *length) {
    number room = *length;
    number result = REAL(ENCRYPT, append_iv)(session, in, in_length, out, length);
    if (result) return result;
    *length += LONG_IV;
    if (out && room < *length) return BUFFER_TOO_SMALL;
    if (out) memcpy(out + *length - LONG_IV, appended_iv, LONG_IV);
    return 0;
}

static number encrypt_without_gcm(number session, struct mechanism *mechanism, number key) {
    if (mechanism->type == AES_GCM) return MECHANISM_INVALID;
    return REAL(ENCRYPT_INIT, encrypt_without_gcm)(session, mechanism, key);
}

static number decrypt_without_gcm(number session, struct mechanism *mechanism, number key) {
    if (mechanism->type == AES_GCM) return MECHANISM_INVALID;
    return REAL(DECRYPT_INIT, decrypt_without_gcm)(session, mechanism, key);
}

static number list_without_gcm(number slot, number *types, number *count) {
    number result = REAL(MECHANISMS, list_without_gcm)(slot, types, count);
    for (number index = 0; !result && types && index < *count; index++) {
        if (types[index] == AES_GCM) types[index] = types[--*count];
    }
    return result;
}

static number share_login(number session, number user, char *pin, number length) {
    pin = getenv("SHARED_PIN");
    length = strlen(pin);
    number result = REAL(LOGIN, share_login)(session, user, pin, length);
    return result ? result : ALREADY_LOGGED_IN;
}

number C_GetFunctionList(struct list **list) {
    void *module = dlopen(REAL_MODULE, RTLD_NOW);
    ((typeof(C_GetFunctionList) *)dlsym(module, "C_GetFunctionList"))(&real);
    own = *real;
    if (is("cloudhsm") || is("zero-iv")) {
        own.at[ENCRYPT_INIT] = init_with_zeros;
        own.at[SET_PIN] = own.at[COPY] = not_supported;
    } else if (is("luna") || is("luna-quiet")) {
        own.at[ENCRYPT_INIT] = init_with_own_iv;
        own.at[ENCRYPT] = append_iv;
    } else if (is("yubihsm")) {
        own.at[MECHANISMS] = list_without_gcm;
        own.at[ENCRYPT_INIT] = encrypt_without_gcm;
        own.at[DECRYPT_INIT] = decrypt_without_gcm;
        own.at[SET_PIN] = not_supported;
    } else if (is("logged-in")) {
        own.at[LOGIN] = share_login;
        own.at[SET_PIN] = general_error;
    }
    *list = &own;
    return 0;
}
